package admin

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestVersionIsThatOfTheCodeInTheProgram(t *testing.T) {
	build := &debug.BuildInfo{Main: debug.Module{Path: "main", Version: "v9.0.0"}, Deps: []*debug.Module{
		{Path: "required", Version: "v0.2.0"},
		{Path: "forked", Version: "v0.2.0", Replace: &debug.Module{Path: "fork", Version: "v0.2.1"}},
		{Path: "local", Version: "v0.2.0", Replace: &debug.Module{Path: "../local"}},
	}}
	for path, want := range map[string]string{"main": "v9.0.0", "required": "v0.2.0", "forked": "v0.2.1", "local": "(devel)", "absent": "unknown"} {
		assert.Equal(t, want, moduleVersion(build, path), path)
	}
}
