package conventions_test

import (
	"go/ast"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

// layers are the packages that a node consists of, above those that know only bytes and integers.
var layers = []string{".", "internal/engine", "internal/transport", "internal/replica", "internal/procedure", "internal/recovery", "internal/core", "internal/driver", "internal/store", "internal/proto"}

// The library never sleeps. Every wait is for an event.
func TestLibraryNeverSleeps(t *testing.T) {
	for _, s := range sources(t, layers...) {
		ast.Inspect(s.File, func(node ast.Node) bool {
			if sel, ok := node.(*ast.SelectorExpr); ok && sel.Sel.Name == "Sleep" {
				t.Errorf("%s: sleeps", s.at(sel))
			}
			return true
		})
	}
}

// The core and the driver are stepped: no goroutine, lock, socket, disk, clock
// or logger can be reached from them.
func TestCoreIsPure(t *testing.T) {
	forbidden := []string{"context", "crypto/rand", "io", "net", "os", "sync", "sync/atomic", "go.uber.org/zap"}
	for _, s := range append(sources(t, "internal/proto", "internal/core", "internal/core/raftlog", "internal/procedure",
		"internal/driver", "internal/driver/*", "internal/driver/*/*"), parseFile(t, "internal/replica/sessions.go")) {
		for _, path := range s.imports() {
			isSignature := s.name == "internal/proto/snapshot.go" && (path == "context" || path == "io") // of SnapshotView
			assert.True(t, isSignature || !slices.Contains(forbidden, path), "%s imports %s", s.name, path)
		}
		ast.Inspect(s.File, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.ChanType, *ast.SelectStmt, *ast.SendStmt:
				t.Errorf("%s: a channel", s.at(n))
			}
			return true
		})
		checkStepped(t, s)
	}
}

// A replica or a host gets time and concurrency from its env, so that a simulation can supply them.
func TestReplicaHasNoGoroutineOrClock(t *testing.T) {
	for _, s := range sources(t, "internal/replica", "internal/host", "internal/host/overview", "internal/route") {
		for _, path := range s.imports() {
			assert.NotContains(t, []string{"crypto/rand", "math/rand/v2", "net", "os", "go.uber.org/zap"}, path, "%s imports it", s.name)
		}
		checkStepped(t, s)
	}
}

// checkStepped requires that a file starts no goroutine and reads no clock.
func checkStepped(t *testing.T, s source) {
	timed := map[string][]string{
		"time":    {"Now", "Since", "Until", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"},
		"context": {"AfterFunc", "WithTimeout", "WithTimeoutCause", "WithDeadline", "WithDeadlineCause"},
	}
	ast.Inspect(s.File, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.GoStmt:
			t.Errorf("%s: starts a goroutine", s.at(n))
		case *ast.SelectorExpr:
			assert.NotEqual(t, "Go", n.Sel.Name, "%s: starts a goroutine", s.at(n))
			if x, ok := n.X.(*ast.Ident); ok {
				assert.NotContains(t, timed[x.Name], n.Sel.Name, "%s: reads a clock or starts a goroutine", s.at(n))
			}
		}
		return true
	})
}

// LS6: setting the wall clock has no effect. Times are compared only with each other, by their
// monotonic readings, and leave the process only as the date of a backup, which decides nothing. The methods listed here
// drop that reading.
//
// Scenario LS6.
func TestTimeOfDayIsNotUsed(t *testing.T) {
	wallClockMethods := []string{"Unix", "UnixMilli", "UnixMicro", "UnixNano", "UTC", "Local", "AddDate", "Truncate", "Format", "AppendFormat"}
	for _, s := range sources(t, layers...) {
		ast.Inspect(s.File, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.SelectorExpr:
				assert.NotContains(t, wallClockMethods, n.Sel.Name, "%s: the time of day", s.at(n))
			case *ast.CallExpr:
				if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Round" && len(n.Args) == 1 {
					zero, ok := n.Args[0].(*ast.BasicLit)
					assert.False(t, ok && zero.Value == "0", "%s: the time of day", s.at(n))
				}
			}
			return true
		})
	}
}
