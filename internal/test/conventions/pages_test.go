package conventions_test

import (
	"go/ast"
	"go/doc/comment"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// Go code in pages and in the package comment comes from the examples, which are compiled
// and run.
func TestShownCodeRuns(t *testing.T) {
	examples := read(t, "example_test.go") + read(t, "example_members_test.go") + read(t, "examples/counter/main.go") + read(t, "examples/counter/cluster_test.go") + read(t, "fromhashicorp/example_test.go") + read(t, "examples/kv_store/http.go")
	examples += read(t, "admin/example_test.go") + read(t, "examples/many_groups/main.go")
	for _, name := range []string{"clock.go", "service.go", "service_test.go", "table_test.go"} {
		examples += read(t, "examples/lock_service/"+name)
	}
	for _, name := range pages(t) {
		for _, block := range goBlock.FindAllStringSubmatch(read(t, name), -1) {
			checkShown(t, name, block[1], examples)
		}
	}
	var parser comment.Parser
	for _, block := range parser.Parse(parseFile(t, "raft.go").Doc.Text()).Content {
		if code, ok := block.(*comment.Code); ok {
			checkShown(t, "raft.go", code.Text, examples)
		}
	}
}

// README.md shows a whole program, to be pasted into a file.
func TestReadmeShowsAProgram(t *testing.T) {
	block := goBlock.FindStringSubmatch(read(t, "README.md"))
	require.NotNil(t, block)
	require.Equal(t, read(t, "examples/counter/main.go"), block[1])
}

// checkShown checks that code is part of the examples, at any indentation.
func checkShown(t *testing.T, where, code, examples string) {
	for _, indent := range []string{"", "\t", "\t\t"} {
		lines := strings.SplitAfter(code, "\n")
		for i, line := range lines {
			if strings.TrimSpace(line) != "" {
				lines[i] = indent + line
			}
		}
		if strings.Contains(examples, strings.Join(lines, "")) {
			return
		}
	}
	t.Errorf("%s shows code that is in no example:\n%s", where, code)
}

// docs/configuration.md has a row for every setting, and docs/outcomes.md explains every error.
// No page names a setting or an error that does not exist.
func TestSettingsAndErrorsAreExplained(t *testing.T) {
	configuration, outcomes := read(t, "docs/configuration.md"), read(t, "docs/outcomes.md")
	known := map[string]bool{}
	for _, s := range sources(t, ".") {
		ast.Inspect(s.File, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.TypeSpec:
				if config, ok := n.Type.(*ast.StructType); ok && n.Name.Name == "Config" {
					for _, field := range config.Fields.List {
						for _, name := range field.Names {
							known[name.Name] = true
							assert.Contains(t, configuration, "\n| `"+name.Name+"` |", "a row for the field %s", name.Name)
						}
					}
				}
			case *ast.ValueSpec:
				if name := n.Names[0].Name; strings.HasPrefix(name, "Err") && ast.IsExported(name) {
					known[name] = true
					assert.Contains(t, outcomes, "`"+name+"`", "docs/outcomes.md does not explain the error %s", name)
				}
			}
			return true
		})
	}
	settings, _, _ := strings.Cut(configuration, "\n## ")
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(settings, -1) {
		assert.True(t, known[row[1]], "docs/configuration.md explains %s, which is no setting", row[1])
	}
	for _, s := range sources(t, "fromhashicorp") {
		for _, match := range regexp.MustCompile(`(?m)^var (Err\w+)`).FindAllStringSubmatch(read(t, s.name), -1) {
			known[match[1]] = true
		}
	}
	for _, name := range pages(t) {
		page := read(t, name)
		if name == "docs/from-hashicorp.md" { // the left columns are about another library
			page = regexp.MustCompile(`(?m)^\|[^|]*\|`).ReplaceAllString(page, "")
		}
		for _, err := range regexp.MustCompile(`\bErr[A-Z]\w+`).FindAllString(page, -1) {
			assert.True(t, known[err], "%s names the error %s, which does not exist", name, err)
		}
	}
}

// pages returns the Markdown files of the project.
func pages(t *testing.T) []string {
	var names []string
	walk(t, ".", true, func(name string) {
		if strings.HasSuffix(name, ".md") {
			names = append(names, name)
		}
	})
	require.NotEmpty(t, names)
	return names
}

// README.md links to every page.
func TestReadmeListsThePages(t *testing.T) {
	readme := read(t, "README.md")
	for _, name := range pages(t) {
		if dir := path.Dir(name); dir == "docs" || dir == "." && name != "README.md" {
			assert.Contains(t, readme, "]("+name+")")
		}
	}
}

// Links between files point to existing files and headings.
func TestLinksResolve(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	for _, name := range pages(t) {
		for _, match := range link.FindAllStringSubmatch(read(t, name), -1) {
			target, anchor, _ := strings.Cut(match[1], "#")
			if strings.Contains(target, "://") {
				continue
			}
			file := name
			if target != "" {
				file = path.Join(path.Dir(name), target)
			}
			if _, err := fs.Stat(project, file); !assert.NoError(t, err, "%s links to %s", name, match[1]) {
				continue
			}
			if anchor != "" && strings.HasSuffix(file, ".md") {
				assert.Contains(t, anchors(read(t, file)), anchor, "%s links to %s", name, match[1])
			}
		}
	}
}

var (
	headingLine = regexp.MustCompile(`\n#+ (.*)`)
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{N}_-]`)
)

// anchors returns the link anchors of the headings in a Markdown file.
func anchors(markdown string) []string {
	var names []string
	for _, heading := range headingLine.FindAllStringSubmatch("\n"+markdown, -1) {
		name := strings.ReplaceAll(strings.ToLower(heading[1]), " ", "-")
		names = append(names, notInAnchor.ReplaceAllString(name, ""))
	}
	return names
}
