package conventions_test

import (
	"go/ast"
	"go/types"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raft/raft/internal/driver/part"
	"github.com/stretchr/testify/assert"
)

// A part of the driver owns its state, gets plain values, returns decisions, and knows no other part.

// isPart reports whether a directory holds one. The other packages there have values that all parts share.
func isPart(dir string) bool {
	return path.Dir(dir) == "internal/driver" && !slices.Contains([]string{"part", "fitness", "testdata"}, path.Base(dir))
}

func sourcesOfParts(t *testing.T) []source {
	return slices.DeleteFunc(sources(t, "internal/driver/*"), func(s source) bool { return !isPart(path.Dir(s.name)) })
}

func TestNoPartKnowsAnother(t *testing.T) {
	shared := strings.Fields("driver/part driver/fitness core core/raftlog proto proto/quorum reach wire/crc32c")
	for _, s := range sourcesOfParts(t) {
		for _, imported := range s.imports() {
			if dir, isOurs := strings.CutPrefix(imported, modulePath+"/"); isOurs && !strings.HasPrefix(dir, path.Dir(s.name)+"/") {
				assert.Contains(t, shared, strings.TrimPrefix(dir, "internal/"), s.name)
			}
		}
	}
}

// A function among its facts, or a Core, would let a part act on more than its own state.
func TestPartsGetPlainValues(t *testing.T) {
	for _, s := range append(sourcesOfParts(t), sources(t, "internal/driver/part")...) {
		ast.Inspect(s.File, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.SelectorExpr:
				assert.NotEqual(t, "core.Core", types.ExprString(n), s.at(n))
			case *ast.TypeSpec:
				if fields, isStruct := n.Type.(*ast.StructType); isStruct && slices.Contains([]string{"Facts", "Settings", "Turn"}, n.Name.Name) {
					for _, field := range fields.Fields.List {
						assert.NotRegexp(t, `\b(func|interface|chan)\b`, types.ExprString(field.Type), s.at(field))
					}
				}
			}
			return true
		})
	}
}

// Otherwise parts could talk to each other through the turn and its followers. They only add to its Out.
func TestOnlyTheDriverChangesTheTurn(t *testing.T) {
	shared := map[string]bool{}
	for _, of := range []reflect.Type{reflect.TypeFor[part.Turn](), reflect.TypeFor[part.Follower](), reflect.TypeFor[part.Report]()} {
		for field := range of.Fields() {
			shared[field.Name] = true
		}
	}
	holders := regexp.MustCompile(`^(t|f|p|q|f\.Turn)\.(\w+)`) // the names of a turn, of facts and of a follower
	for _, s := range sourcesOfParts(t) {
		ast.Inspect(s.File, func(node ast.Node) bool {
			var targets []ast.Expr
			switch n := node.(type) {
			case *ast.AssignStmt:
				targets = n.Lhs
			case *ast.IncDecStmt:
				targets = []ast.Expr{n.X}
			}
			for _, target := range targets {
				match := holders.FindStringSubmatch(types.ExprString(target))
				assert.False(t, match != nil && shared[match[2]], "%s assigns %s", s.at(target), types.ExprString(target))
			}
			return true
		})
	}
}
