package conventions_test

import (
	"go/ast"
	"go/token"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
)

var adviceToEmpty = regexp.MustCompile(`(?i)empty (data )?(director|storage|volume)|(empty|wipe|erase|delete|remove|move) (it and |that and )?(the|its|their) (data )?(director|storage|volume)`)

// The texts of these packages may be about one replica, whose directory holds other groups too.
func TestNoMessageAdvisesEmptyingADirectory(t *testing.T) {
	for _, s := range sources(t, ".", "admin", "cmd/raftctl", "internal/core", "internal/driver", "internal/engine", "internal/host/overview", "internal/ops/health", "internal/host",
		"internal/procedure", "internal/proto", "internal/transport", "internal/store/quarantine", "internal/replica", "internal/store/snapshot", "internal/store", "internal/store/wal") {
		ast.Inspect(s.File, func(node ast.Node) bool {
			if text, ok := node.(*ast.BasicLit); ok && text.Kind == token.STRING {
				assert.Empty(t, adviceToEmpty.FindString(text.Value), "%s: use proto.DiscardData", s.at(text))
			}
			return true
		})
	}
}

// filledInCommand matches a text in which a command of raftctl gets an argument from a verb, or from what is appended.
var filledInCommand = regexp.MustCompile(`raftctl [a-z][a-z-]*( -?[a-z-]+)? (%|"$)`)

func TestSuggestedCommandsAreQuoted(t *testing.T) {
	for _, s := range sources(t, "cmd/raftctl") {
		ast.Inspect(s.File, func(node ast.Node) bool {
			if text, ok := node.(*ast.BasicLit); ok && text.Kind == token.STRING {
				assert.Empty(t, filledInCommand.FindString(text.Value), "%s: use suggest", s.at(text))
			}
			return true
		})
	}
}
