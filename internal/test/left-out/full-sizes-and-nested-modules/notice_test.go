// Package notice has go test ./... say what it leaves out. That command prints only the name of a package that passes, so the
// name is the notice. With -v it lists the rest.
package notice

import (
	"io/fs"
	"os"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

func TestLeftOut(t *testing.T) {
	t.Run("full sizes", func(t *testing.T) {
		testenv.FullOnly(t, "other tests run only their small sizes, and few kill real processes")
	})
	root := os.DirFS("../../../..")
	page, err := fs.ReadFile(root, "docs/internals/testing.md")
	require.NoError(t, err)
	for _, pattern := range []string{"*/go.mod", "*/*/go.mod", "internal/*/*/go.mod"} {
		files, err := fs.Glob(root, pattern)
		require.NoError(t, err)
		for _, file := range files {
			t.Run(path.Base(path.Dir(file)), func(t *testing.T) {
				require.Contains(t, string(page), "../../"+path.Dir(file)+")", "the page lists each nested module")
				t.Skipf("%s is a module of its own; make test runs the public ones, and make nested all", path.Dir(file))
			})
		}
	}
}
