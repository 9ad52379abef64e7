package conventions_test

import (
	"go/ast"
	"go/parser"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Every exported name of the root package and of the public modules has a comment that starts with the
// name. A group of constants or variables may share one comment.
func TestExportedNamesAreDocumented(t *testing.T) {
	for _, s := range sources(t, ".", "fromhashicorp", "fleet") {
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

// go doc shows no fields and no methods for an alias, so its comment lists them. Messages list none, because a transport
// only carries their bytes.
func TestAliasesListTheirMembers(t *testing.T) {
	r := readRoot(t)
	for name, alias := range r.aliases {
		want := r.members[alias.target]
		if slices.Contains(r.forTransports, name) && !isError(name) {
			assert.Regexp(t, "^"+name+" is a (part of a )?message for transports", alias.doc.Text())
			want = nil
		}
		assert.ElementsMatch(t, want, listedMembers(t, alias.doc), name)
	}
}

// go doc cannot look up a field of an alias. So what applications use names no aliased struct, and mirrors.go converts.
// Errors are aliases because errors.As needs the type that the internal packages return.
func TestApplicationsReachNoAliasedStruct(t *testing.T) {
	r := readRoot(t)
	forAuthors := slices.Concat(r.forTransports, r.forStorages)
	shared := []string{"EntryID", "LogEntry"} // also parts of SaveBatch and Entries, so a second type would break storages
	isHidden := func(name string) bool {
		_, isStruct := r.members[r.aliases[name].target]
		return isStruct && !isError(name) && !slices.Contains(shared, name)
	}
	for name := range r.aliases {
		assert.True(t, !isHidden(name) || slices.Contains(forAuthors, name), "%s is an alias: declare the struct in the root", name)
	}
	for name, declaration := range r.declarations {
		owner, method, _ := strings.Cut(name, ".")
		implements := func(contract string) bool { return r.declarations[contract+"."+method] != nil }
		if slices.Contains(forAuthors, owner) || slices.ContainsFunc(forAuthors, implements) {
			continue
		}
		for _, used := range exportedTypesIn(declaration) {
			assert.False(t, isHidden(used) || strings.Contains(used, "internal/"), "%s uses %s, whose fields go doc does not show", name, used)
		}
	}
}

func isError(name string) bool { return strings.HasSuffix(name, "Error") }

// root is the API of the root package.
type root struct {
	aliases map[string]alias
	members map[string][]string // of the internal structs

	// declarations has the type of each function, method and type. Methods, also of interfaces, are named Type.Method.
	declarations map[string]*declaration

	forTransports, forStorages []string // the names under these headings of the package comment
}

type alias struct {
	target string
	doc    *ast.CommentGroup
}

type declaration struct {
	ast.Expr
	in source
}

func readRoot(t *testing.T) root {
	r := root{aliases: map[string]alias{}, members: map[string][]string{}, declarations: map[string]*declaration{}}
	for _, s := range sources(t, ".") {
		for _, decl := range s.Decls {
			r.add(s, decl)
		}
	}
	dirs := map[string]bool{}
	for _, alias := range r.aliases {
		dir, _, _ := strings.Cut(alias.target, ".")
		dirs[dir] = true
	}
	for dir := range dirs {
		for _, s := range sources(t, dir) {
			collectMembers(s, dir, r.members)
		}
	}
	_, authors, _ := strings.Cut(parseFile(t, "raft.go").Doc.Text(), "# For authors of transports\n")
	transports, storages, _ := strings.Cut(authors, "# For authors of storages\n")
	r.forTransports, r.forStorages = captures(`\[(\w+)\]`, transports), captures(`\[(\w+)\]`, storages)
	require.NotEmpty(t, r.aliases)
	require.NotEmpty(t, r.forTransports)
	require.NotEmpty(t, r.forStorages)
	return r
}

func (r root) add(s source, decl ast.Decl) {
	switch d := decl.(type) {
	case *ast.FuncDecl:
		if d.Name.IsExported() && d.Recv == nil {
			r.declarations[d.Name.Name] = &declaration{d.Type, s}
		} else if d.Name.IsExported() && ast.IsExported(receiver(d)) {
			r.declarations[receiver(d)+"."+d.Name.Name] = &declaration{d.Type, s}
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			if spec, ok := spec.(*ast.TypeSpec); ok && spec.Name.IsExported() {
				r.addType(s, spec, firstOf(spec.Doc, d.Doc))
			}
		}
	}
}

func (r root) addType(s source, spec *ast.TypeSpec, doc *ast.CommentGroup) {
	name, typ := spec.Name.Name, &declaration{spec.Type, s}
	if spec.Assign.IsValid() {
		r.aliases[name] = alias{exportedTypesIn(typ)[0], doc}
		return
	}
	r.declarations[name] = typ
	if contract, ok := spec.Type.(*ast.InterfaceType); ok {
		for _, method := range contract.Methods.List {
			for _, methodName := range method.Names {
				r.declarations[name+"."+methodName.Name] = &declaration{method.Type, s}
			}
		}
	}
}

// exportedTypesIn returns the types that a declaration names, except in private fields. A type of another package has the
// path of that package, which for this module is its directory.
func exportedTypesIn(d *declaration) (names []string) {
	var visit func(ast.Node) bool
	visit = func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.StructType:
			for _, field := range n.Fields.List {
				if len(field.Names) == 0 || slices.ContainsFunc(field.Names, (*ast.Ident).IsExported) {
					ast.Inspect(field.Type, visit)
				}
			}
		case *ast.Field:
			ast.Inspect(n.Type, visit)
		case *ast.SelectorExpr:
			for _, imported := range d.in.imports() {
				if path.Base(imported) == types.ExprString(n.X) {
					names = append(names, strings.TrimPrefix(imported, modulePath+"/")+"."+n.Sel.Name)
				}
			}
		case *ast.Ident:
			names = append(names, n.Name)
		default:
			return true
		}
		return false
	}
	ast.Inspect(d.Expr, visit)
	return names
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
