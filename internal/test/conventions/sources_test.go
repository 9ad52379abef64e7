// Package conventions_test checks the rules of CONTRIBUTING.md that a program can check.
package conventions_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.Begin()
	m.Run()
}

// project holds the files that the rules apply to.
var project = os.DirFS("../../..")

const modulePath = "github.com/raft/raft"

// source is a parsed Go file.
type source struct {
	name  string
	files *token.FileSet
	*ast.File
}

func (s source) at(node ast.Node) string { return s.files.Position(node.Pos()).String() }

// imports returns the paths that the file imports.
func (s source) imports() []string {
	var paths []string
	for _, spec := range s.Imports {
		p, _ := strconv.Unquote(spec.Path.Value)
		paths = append(paths, p)
	}
	return paths
}

func parseFile(t *testing.T, name string) source {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, read(t, name), parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)
	return source{name, files, file}
}

// walk calls visit with every file of the project. It includes nested modules only
// if nested is set.
func walk(t *testing.T, root string, nested bool, visit func(name string)) {
	err := fs.WalkDir(project, root, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == ".git" || entry.Name() == "bin"):
			return fs.SkipDir
		case entry.IsDir():
			_, err := fs.Stat(project, path.Join(name, "go.mod"))
			if !nested && name != "." && err == nil {
				return fs.SkipDir
			}
		case entry.Type().IsRegular() && entry.Name() != ".git": // a file in a worktree
			visit(name)
		}
		return nil
	})
	require.NoError(t, err)
}

func read(t *testing.T, name string) string {
	data, err := fs.ReadFile(project, name)
	require.NoError(t, err)
	return string(data)
}

// sources returns the files of the packages in these directories, without their tests.
func sources(t *testing.T, dirs ...string) []source {
	var all []source
	for _, dir := range dirs {
		names, err := fs.Glob(project, path.Join(dir, "*.go"))
		require.NoError(t, err)
		require.NotEmpty(t, names, dir)
		for _, name := range names {
			if !strings.HasSuffix(name, "_test.go") {
				all = append(all, parseFile(t, name))
			}
		}
	}
	return all
}
