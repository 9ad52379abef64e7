package conventions_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// wordFields hold the words of an error, or of a finding.
var wordFields = []string{"Error", "Words", "Reason", "Failure", "Message", "Problem", "Trouble", "Headline", "Advice"}

// searches matches the functions that look into a text, and the methods of a regular expression or a replacer.
var searches = regexp.MustCompile(`^(strings|bytes)\.(Contains|Has|Index|LastIndex|Cut|Count|EqualFold|Replace)|\.(Match|Find|Replace)\w*$`)

// searchesOfWords returns where a file looks for anything but a line end in the words of an error, or compares them. Within a
// declaration it follows the words through variables.
func searchesOfWords(file *ast.File) (found []ast.Node) {
	for _, declaration := range file.Decls {
		holders := map[string]bool{}
		var hasWords func(ast.Expr) bool
		hasWords = func(e ast.Expr) bool {
			switch e := e.(type) {
			case *ast.Ident:
				return holders[e.Name]
			case *ast.SelectorExpr:
				return slices.Contains(wordFields, e.Sel.Name)
			case *ast.BinaryExpr:
				return e.Op == token.ADD && (hasWords(e.X) || hasWords(e.Y))
			case *ast.CallExpr:
				name := types.ExprString(e.Fun)
				isOfError := strings.HasPrefix(name, "fmt.Sprint") && slices.ContainsFunc(e.Args, func(arg ast.Expr) bool { return strings.EqualFold(path.Ext("."+types.ExprString(arg)), ".err") })
				return isOfError || name == "proto.ErrorText" || hasWords(e.Fun) && len(e.Args) == 0 || strings.HasPrefix(name, "strings.") && slices.ContainsFunc(e.Args, hasWords)
			}
			return false
		}
		isText := func(e ast.Expr) bool {
			literal, ok := e.(*ast.BasicLit)
			return ok && literal.Kind == token.STRING && literal.Value != `""`
		}
		ast.Inspect(declaration, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.AssignStmt:
				for i, value := range n.Rhs {
					if name, ok := n.Lhs[i].(*ast.Ident); ok && hasWords(value) {
						holders[name.Name] = true
					}
				}
			case *ast.CallExpr:
				if searches.MatchString(types.ExprString(n.Fun)) && slices.ContainsFunc(n.Args, hasWords) && types.ExprString(n.Args[len(n.Args)-1]) != `"\n"` {
					found = append(found, n)
				}
			case *ast.BinaryExpr:
				if (n.Op == token.EQL || n.Op == token.NEQ) && (hasWords(n.X) && isText(n.Y) || hasWords(n.Y) && isText(n.X)) {
					found = append(found, n)
				}
			case *ast.SwitchStmt:
				if hasWords(n.Tag) {
					found = append(found, n)
				}
			}
			return true
		})
	}
	return found
}

const wordsInScript = `\.(message|error|reason|failure|headline|advice)\b`

var searchInScript = regexp.MustCompile(wordsInScript + `(\??\.(includes|startsWith|endsWith|indexOf|match|search|replace)| [!=]==? ["'][^"'])|\.(test|exec)\([\w.?]*` + wordsInScript)

// The words of an error may change with any release. Tools decide by sentinels, and by the codes of package errcode.
func TestNoToolSearchesTheWordsOfAnError(t *testing.T) {
	for _, root := range []string{"admin", "cmd", "examples", "placement", "internal/ops"} {
		walk(t, root, true, func(name string) {
			switch {
			case strings.HasSuffix(name, "_test.go"):
			case path.Ext(name) == ".go":
				s := parseFile(t, name)
				for _, node := range searchesOfWords(s.File) {
					t.Errorf("%s searches the words of an error", s.at(node))
				}
			case path.Ext(name) == ".js", path.Ext(name) == ".html":
				assert.Empty(t, searchInScript.FindAllString(read(t, name), -1), "%s searches the words of an error", name)
			}
		})
	}
}

func TestSearchesOfWordsAreFound(t *testing.T) {
	for statement, want := range map[string]int{
		`_ = strings.Contains(err.Error(), "x")`:                    1,
		`text := strings.ToLower(m.Err.Error()); _ = text == "x"`:   1,
		`_ = strings.HasPrefix(fmt.Sprint(m.Err), "x")`:             1,
		`_ = pattern.MatchString(c.Failure)`:                        1,
		`switch err.Error() {}`:                                     1,
		`_, _, _ = strings.Cut(s.Reason, "\n"); _ = s.Reason == ""`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", fmt.Sprintf("package p; func f() { %s }", statement), parser.SkipObjectResolution)
		require.NoError(t, err)
		assert.Len(t, searchesOfWords(file), want, statement)
	}
	assert.Regexp(t, searchInScript, `error.message.includes("x")`)
	assert.Regexp(t, searchInScript, `/x/.test(body?.error)`)
}
