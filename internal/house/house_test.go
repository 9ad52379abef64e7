package house_test

import (
	"bytes"
	"go/ast"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The rules of the house, see CONTRIBUTING.md. Each is a test, so that nobody
// has to remember them.

// project has the files that the rules are about.
var project = os.DirFS("../..")

const modulePath = "github.com/raft/raft"

// source is a parsed Go file.
type source struct {
	name  string
	files *token.FileSet
	*ast.File
}

func (s source) at(node ast.Node) string { return s.files.Position(node.Pos()).String() }

func (s source) isTest() bool { return strings.HasSuffix(s.name, "_test.go") }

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
	file, err := parser.ParseFile(files, name, read(t, name), parser.ParseComments)
	require.NoError(t, err)
	return source{name, files, file}
}

// rootSources returns the files of package raft but for its tests.
func rootSources(t *testing.T) []source {
	names, err := fs.Glob(project, "*.go")
	require.NoError(t, err)
	var sources []source
	for _, name := range names {
		if s := parseFile(t, name); !s.isTest() {
			sources = append(sources, s)
		}
	}
	require.NotEmpty(t, sources)
	return sources
}

// sourcesNamed returns the files of package raft whose names have one of the prefixes.
func sourcesNamed(t *testing.T, prefixes ...string) []source {
	var sources []source
	for _, prefix := range prefixes {
		named := slices.DeleteFunc(rootSources(t), func(s source) bool { return !strings.HasPrefix(s.name, prefix) })
		require.NotEmpty(t, named, prefix)
		sources = append(sources, named...)
	}
	return sources
}

// walk calls visit with every file of the project, those of nested modules only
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

// What is exported from the root has a comment: a sentence that starts with the
// name, or, for a group of constants or variables, one for the group.
func TestHouseExportedNamesAreDocumented(t *testing.T) {
	for _, s := range rootSources(t) {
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

// The library never sleeps: whatever waits, waits for something.
func TestHouseNobodySleeps(t *testing.T) {
	for _, s := range rootSources(t) {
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
func TestHouseTheCoreIsPure(t *testing.T) {
	forbidden := []string{"context", "crypto/rand", "io", "net", "os", "sync", "sync/atomic", "go.uber.org/zap"}
	for _, s := range sourcesNamed(t, "core_", "proto_", "procedure", "readiness.go", "replica_sessions.go") {
		for _, path := range s.imports() {
			assert.NotContains(t, forbidden, path, "%s imports it", s.name)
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

// A replica gets time and concurrency from its env, so that a simulation can supply them.
func TestHouseTheReplicaIsStepped(t *testing.T) {
	for _, s := range sourcesNamed(t, "replica.go", "replica_") {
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

// LS6: a clock that is set moves nothing. Times are only compared with each other, by the
// monotonic clock that they carry, which these methods would lose, and none leaves its process.
func TestLS6NobodyLooksAtTheTimeOfDay(t *testing.T) {
	lost := []string{"Unix", "UnixMilli", "UnixMicro", "UnixNano", "UTC", "Local", "AddDate", "Truncate", "Format", "AppendFormat"}
	for _, s := range rootSources(t) {
		ast.Inspect(s.File, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.SelectorExpr:
				assert.NotContains(t, lost, n.Sel.Name, "%s: the time of day", s.at(n))
			case *ast.CallExpr:
				if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Round" {
					zero, ok := n.Args[0].(*ast.BasicLit)
					assert.False(t, ok && zero.Value == "0", "%s: the time of day", s.at(n))
				}
			}
			return true
		})
	}
}

// What is internal speaks bytes and integers: it never imports package raft. The tests in
// internal/acceptance, which are about the whole library, and nested modules, which are
// programs around it, may. So may internal/health, which admin and raftctl share.
func TestHouseInternalPackagesStandAlone(t *testing.T) {
	walk(t, "internal", false, func(name string) {
		story := strings.HasSuffix(name, "_test.go") && path.Dir(name) == "internal/acceptance"
		if strings.HasSuffix(name, ".go") && !story && path.Dir(name) != "internal/health" {
			assert.NotContains(t, parseFile(t, name).imports(), modulePath, "%s imports it", name)
		}
	})
}

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// Go code in pages and in the package comment is code of the examples, which are compiled
// and run.
func TestHouseShownCodeRuns(t *testing.T) {
	examples := read(t, "example_test.go") + read(t, "example_members_test.go") + read(t, "examples/counter/main.go") + read(t, "examples/counter/cluster_test.go") + read(t, "internal/bench/porting_test.go") + read(t, "examples/kv_store/http.go")
	examples += read(t, "admin/example_test.go")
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
func TestHouseReadmeShowsAProgram(t *testing.T) {
	block := goBlock.FindStringSubmatch(read(t, "README.md"))
	require.NotNil(t, block)
	require.Equal(t, read(t, "examples/counter/main.go"), block[1])
}

// checkShown checks that code is part of the examples, however far indented.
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
// Neither page, nor any other, names one that there is not.
func TestHouseSettingsAndErrorsAreExplained(t *testing.T) {
	configuration, outcomes := read(t, "docs/configuration.md"), read(t, "docs/outcomes.md")
	known := map[string]bool{}
	for _, s := range rootSources(t) {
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

// Every scenario has a test or a script, which testdata/scenarios.md explains, or is
// listed there as still open; none is both. The checks that it explains are used by
// the rig.
func TestHouseScenariosAreExplained(t *testing.T) {
	page, rig := read(t, "testdata/scenarios.md"), read(t, "rig_test.go")+read(t, "rig_checks_test.go")
	explained := ids(t, page, `(?m)^\| ([A-Z]+[0-9]+) \| `)
	open := ids(t, page, `(?m)^- ([A-Z]+[0-9]+): `)
	used := scenariosTold(t)
	for id, name := range used {
		assert.Contains(t, explained, id, "testdata/scenarios.md does not explain %s of %s", id, name)
		assert.NotContains(t, open, id, "testdata/scenarios.md lists %s as open, which %s is about", id, name)
	}
	for id := range explained {
		if strings.HasPrefix(id, "G") {
			assert.Regexp(t, `\b`+id+`\b`, rig, "testdata/scenarios.md explains %s, which the rig does not check", id)
		} else {
			assert.Contains(t, used, id, "testdata/scenarios.md explains %s, which has neither test nor script", id)
		}
	}
	known := scenarios()
	for _, id := range known {
		assert.True(t, explained[id] || open[id], "testdata/scenarios.md neither explains %s nor lists it as open", id)
	}
	for id := range open {
		assert.Contains(t, known, id, "testdata/scenarios.md lists %s as open, and there is no such scenario", id)
	}
}

// scenarios are the ids of all hazards that are to have a test or a script. It is
// the list that has gaps, and not the tests.
func scenarios() []string {
	return strings.Fields(`
		E1 E3 E5 E7 E9 E10 E11 E13 E14 E15
		P1 P2 P3 P5 P6
		L1 L2 L3 L6 L7 L8 L10 L12 L13
		C1 C2 C3 C4 C6
		CS1 CS2 CS3 CS4
		S1 S2 S5 S7 S8 S11 S12 S15 S16 S17 S18
		D1 D2 D4 D5 D6 D9 D10 D11 D13 D15 D16 D17 D18
		W1 W3 W4 W6
		A1 A2 A3 A5 A6 A7 A8 A11
		R1 R2 R3 R6 R7
		LS1 LS2 LS5
		M1 M2 M3 M4 M5 M6 M10 M11 M13 M14 M16
		T1 T3 T4 T5
		F1 F2 F4 F5 F6 F7
		N1 N2 N3 N4 N6 N8 N10
		V1`)
}

// ids returns what a pattern finds in a page, each once.
func ids(t *testing.T, page, pattern string) map[string]bool {
	found := map[string]bool{}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		assert.False(t, found[match[1]], "testdata/scenarios.md has %s twice", match[1])
		found[match[1]] = true
	}
	return found
}

// scenariosTold returns the ids in the names of tests and scripts, each with one of
// these names.
func scenariosTold(t *testing.T) map[string]string {
	told := map[string]string{}
	test := regexp.MustCompile(`(?m)^func (Test([A-Z]{1,2}[0-9]+)[A-Z]\w*)\(`)
	script := regexp.MustCompile(`^testdata/scripts/([A-Z]{1,2}[0-9]+)_\w+\.txt$`)
	walk(t, ".", true, func(name string) {
		if strings.HasSuffix(name, "_test.go") {
			for _, match := range test.FindAllStringSubmatch(read(t, name), -1) {
				told[match[2]] = match[1]
			}
		}
		if match := script.FindStringSubmatch(name); match != nil {
			told[match[1]] = name
		}
	})
	return told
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

// README.md leads to every page.
func TestHouseReadmeListsThePages(t *testing.T) {
	readme := read(t, "README.md")
	for _, name := range pages(t) {
		if dir := path.Dir(name); dir == "docs" || dir == "." && name != "README.md" {
			assert.Contains(t, readme, "]("+name+")")
		}
	}
}

// Links between files lead somewhere.
func TestHouseLinksResolve(t *testing.T) {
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

// anchors returns what the headings of a Markdown file can be linked by.
func anchors(markdown string) []string {
	var names []string
	for _, heading := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(markdown, -1) {
		name := strings.ReplaceAll(strings.ToLower(heading[1]), " ", "-")
		names = append(names, regexp.MustCompile(`[^\p{L}\p{N}_-]`).ReplaceAllString(name, ""))
	}
	return names
}

// Changes are told under Unreleased until they are released.
func TestHouseChangelogHasUnreleased(t *testing.T) {
	assert.True(t, strings.Contains(read(t, "CHANGELOG.md"), "\n## [Unreleased]\n"), "CHANGELOG.md has no section for what is unreleased")
}

// No file holds notes to oneself, nor anything of the machine that it was
// written on.
func TestHouseNothingIsLeftBehind(t *testing.T) {
	leftovers := []*regexp.Regexp{
		regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|X` + `XX|HA` + `CK)\b`),
		regexp.MustCompile(`(^|[\s"'` + "`" + `(=:])/(home|root|Users|work|workspace|mnt)/\w`),
		regexp.MustCompile(`https?://[^\s)]*(proxy|mirror|registry)`),
		regexp.MustCompile(`(?m)^(<{7} |>{7} |={7}$)`), // of a merge
	}
	walk(t, ".", true, func(name string) {
		data, err := fs.ReadFile(project, name)
		require.NoError(t, err)
		if !utf8.Valid(data) || bytes.ContainsRune(data, 0) {
			return
		}
		for _, leftover := range leftovers {
			if at := leftover.FindIndex(data); at != nil {
				t.Errorf("%s:%d: %q", name, 1+bytes.Count(data[:at[0]], []byte("\n")), data[at[0]:at[1]])
			}
		}
	})
}
