package conventions_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Every exported name of the root package and of fromhashicorp has a comment that starts with the
// name. A group of constants or variables may share one comment.
func TestExportedNamesAreDocumented(t *testing.T) {
	for _, s := range sources(t, ".", "fromhashicorp") {
		for _, decl := range s.Decls {
			switch d := decl.(type) {
			case *ast.FuncDecl:
				if d.Name.IsExported() && exportedReceiver(d) {
					checkComment(t, s, d, d.Name.Name, d.Doc)
				}
			case *ast.GenDecl:
				checkGroup(t, s, d)
			}
		}
	}
}

// exportedReceiver reports whether d is a function, or a method of an exported
// type that its interface does not document already.
func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}
	documented := []string{"String", "Error", "MarshalText"}
	return ast.IsExported(receiver(d)) && !slices.Contains(documented, d.Name.Name)
}

func receiver(d *ast.FuncDecl) string {
	typ := d.Recv.List[0].Type
	if star, ok := typ.(*ast.StarExpr); ok {
		typ = star.X
	}
	if name, ok := typ.(*ast.Ident); ok {
		return name.Name
	}
	return ""
}

func checkGroup(t *testing.T, s source, d *ast.GenDecl) {
	for _, spec := range d.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			if spec.Name.IsExported() {
				checkComment(t, s, spec, spec.Name.Name, firstOf(spec.Doc, d.Doc))
			}
		case *ast.ValueSpec:
			if !slices.ContainsFunc(spec.Names, (*ast.Ident).IsExported) {
				continue
			}
			switch {
			case spec.Doc != nil || !d.Lparen.IsValid():
				checkComment(t, s, spec, spec.Names[0].Name, firstOf(spec.Doc, d.Doc))
			default:
				assert.NotNil(t, d.Doc, "%s: %s has no comment, nor has its group", s.at(spec), spec.Names[0].Name)
			}
		}
	}
}

func firstOf(docs ...*ast.CommentGroup) *ast.CommentGroup {
	for _, doc := range docs {
		if doc != nil {
			return doc
		}
	}
	return nil
}

func checkComment(t *testing.T, s source, node ast.Node, name string, doc *ast.CommentGroup) {
	if !assert.NotNil(t, doc, "%s: %s has no comment", s.at(node), name) {
		return
	}
	text := strings.TrimSpace(doc.Text())
	assert.True(t, strings.HasPrefix(text, name+" ") || strings.HasPrefix(text, name+","), "%s: the comment does not start with %q", s.at(node), name)
	assert.True(t, strings.Contains(text, "."), "%s: the comment of %s is no sentence", s.at(node), name)
}

// go doc shows no fields and no methods for an alias, so its comment lists them.
func TestAliasesListTheirMembers(t *testing.T) {
	members := map[string][]string{}
	for _, dir := range []string{"proto", "store", "recovery"} {
		for _, s := range sources(t, "internal/"+dir) {
			collectMembers(s, dir, members)
		}
	}
	aliases := 0
	for _, s := range sources(t, ".") {
		for _, decl := range s.Decls {
			if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.TYPE && d.Specs[0].(*ast.TypeSpec).Assign.IsValid() {
				spec := d.Specs[0].(*ast.TypeSpec)
				assert.ElementsMatch(t, members[types.ExprString(spec.Type)], listedMembers(t, d.Doc), "%s: %s", s.at(d), spec.Name)
				aliases++
			}
		}
	}
	require.Positive(t, aliases)
}

// standardMethods are documented by the interfaces that they implement.
var standardMethods = []string{
	"Error", "Is", "Unwrap", "String", "MarshalText", "UnmarshalText",
	"MarshalBinary", "UnmarshalBinary", "AppendBinary", "EncodeMsgpack", "DecodeMsgpack",
}

// collectMembers adds the exported fields and methods of each type in a file.
func collectMembers(s source, qualifier string, members map[string][]string) {
	ast.Inspect(s.File, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.TypeSpec:
			if fields, ok := n.Type.(*ast.StructType); ok {
				name := qualifier + "." + n.Name.Name
				members[name] = append(members[name], exportedFields(fields)...)
			}
		case *ast.FuncDecl:
			if n.Recv != nil && n.Name.IsExported() && !slices.Contains(standardMethods, n.Name.Name) {
				name := qualifier + "." + receiver(n)
				members[name] = append(members[name], n.Name.Name+"()")
			}
			return false
		}
		return true
	})
}

// exportedFields returns the name and the type of each exported field, without the type's package.
func exportedFields(s *ast.StructType) (fields []string) {
	for _, field := range s.Fields.List {
		typ := strings.ReplaceAll(types.ExprString(field.Type), "proto.", "")
		if len(field.Names) == 0 && ast.IsExported(typ) {
			fields = append(fields, typ)
		}
		for _, name := range field.Names {
			if name.IsExported() {
				fields = append(fields, name.Name+" "+typ)
			}
		}
	}
	return fields
}

// listedMembers returns the fields and methods that a comment lists.
func listedMembers(t *testing.T, doc *ast.CommentGroup) (members []string) {
	fields, methods, _ := strings.Cut(doc.Text(), "Its methods are:\n")
	if _, fields, ok := strings.Cut(fields, "Its fields are:\n"); ok {
		parsed, err := parser.ParseExpr("struct {" + fields + "}")
		require.NoError(t, err)
		members = exportedFields(parsed.(*ast.StructType))
	}
	for _, match := range regexp.MustCompile(`(?m)^\t(\w+)\(`).FindAllStringSubmatch(methods, -1) {
		if !slices.Contains(standardMethods, match[1]) {
			members = append(members, match[1]+"()")
		}
	}
	return members
}
