package conventions_test

import (
	"go/ast"
	"go/doc/comment"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// codeBlock matches a fenced block, at any indentation, with its language.
var codeBlock = regexp.MustCompile("(?s)```(\\w*)\n.*?```")

// Go code in a block with another label would escape TestShownCodeRuns.
func TestGoCodeIsLabelled(t *testing.T) {
	for _, name := range pages(t) {
		for _, block := range codeBlock.FindAllStringSubmatch(read(t, name), -1) {
			if block[1] != "go" {
				assert.NotRegexp(t, ` := |\bfunc \w*\(`, block[0], name)
			}
		}
	}
}

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// Go code in pages and in the package comment comes from the examples, which are compiled
// and run.
func TestShownCodeRuns(t *testing.T) {
	var examples string
	walk(t, ".", true, func(name string) {
		if strings.HasSuffix(name, ".go") && (strings.HasPrefix(name, "examples/") || strings.HasPrefix(path.Base(name), "example_")) {
			examples += read(t, name)
		}
	})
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

// These pages show a whole program, to be pasted into a file.
func TestPagesShowWholePrograms(t *testing.T) {
	for _, c := range []struct {
		page, program string
		lines         int
	}{{"README.md", "examples/counter/main.go", 50}, {"docs/guide/fleet.md", "examples/ledger/main.go", 120}} {
		block := goBlock.FindStringSubmatch(read(t, c.page))
		require.NotNil(t, block, c.page)
		require.Equal(t, read(t, c.program), block[1])
		require.Less(t, strings.Count(block[1], "\n"), c.lines, "lines of %s", c.program)
	}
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

// docs/reference/settings.md has a row for every setting, and docs/reference/errors.md explains every error.
// No page names a setting or an error that does not exist.
func TestSettingsAndErrorsAreExplained(t *testing.T) {
	configuration, outcomes := read(t, "docs/reference/settings.md"), read(t, "docs/reference/errors.md")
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
					assert.Contains(t, outcomes, "`"+name+"`", "docs/reference/errors.md does not explain the error %s", name)
				}
			}
			return true
		})
	}
	settings, _, _ := strings.Cut(configuration, "\n## Hosts")
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(settings, -1) {
		assert.True(t, known[row[1]], "docs/reference/settings.md explains %s, which is no setting", row[1])
	}
	for _, s := range sources(t, "fromhashicorp", "fleet") {
		for _, match := range regexp.MustCompile(`(?m)^(?:var |\t)(Err\w+)`).FindAllStringSubmatch(read(t, s.name), -1) {
			known[match[1]] = true
		}
	}
	for _, name := range pages(t) {
		page := read(t, name)
		if name == "docs/guide/from-hashicorp.md" { // the left columns are about another library
			page = regexp.MustCompile(`(?m)^\|[^|]*\|`).ReplaceAllString(page, "")
		}
		page = strings.NewReplacer("fs.ErrNotExist", "", "http.ErrServerClosed", "").Replace(page) // of the standard library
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

// The index of the manual links to every page.
func TestIndexListsThePages(t *testing.T) {
	index := read(t, "docs/README.md")
	for _, name := range pages(t) {
		if page, ok := strings.CutPrefix(name, "docs/"); ok && page != "README.md" {
			assert.Contains(t, index, "]("+page+")")
		} else if path.Dir(name) == "." && name != "README.md" {
			assert.Contains(t, index, "](../"+name+")")
		}
	}
}

// Each alert says where to read on. TestPagesNamedInAnyFileExist follows those links.
func TestEachAlertHasARunbook(t *testing.T) {
	alerts := strings.Split(read(t, "admin/alerts.yml"), "- alert: ")[1:]
	require.NotEmpty(t, alerts)
	for _, alert := range alerts {
		assert.Regexp(t, `\n +runbook: \S+\.md#\S+\n`, alert)
	}
}

// An operator looks a log line or a reason up by its exact words.
func TestTroubleshootingQuotesTheCode(t *testing.T) {
	advice, lines, _ := strings.Cut(read(t, "docs/operations/troubleshooting.md"), "\n## By log line\n")
	var code strings.Builder
	walk(t, "internal", false, func(name string) {
		if strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			code.WriteString(read(t, name))
		}
	})
	actions := captures("`([a-z]+ [a-z ]+)`", lines)
	require.NotEmpty(t, actions)
	for _, action := range actions {
		assert.True(t, strings.Contains(code.String(), `"`+action+`"`), "no code logs %q", action)
	}
	errors := captures(`(?m)^\| (?:\S+, )?"([^"]+)" \|`, advice)
	require.NotEmpty(t, errors)
	for _, text := range errors {
		assert.True(t, strings.Contains(code.String(), text), "no error says %q", text)
	}
	reasons := captures("(?m)^\\| `([a-z]+ [^`]+)` \\|", advice)
	require.NotEmpty(t, reasons)
	for _, reason := range reasons {
		assert.True(t, strings.Contains(code.String(), reason), "no reason says %q", reason)
	}
}

// captures returns the first group of each match.
func captures(pattern, text string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}
