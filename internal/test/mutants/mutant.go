package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// directory holds the mutants, relative to the module root. It has a file for each section of
// internal/test/scenarios.md. An entry is
//
//	name: what goes wrong.
//	SCENARIO: the test that catches it, or several with "and" between them, or "survives, since" and why no test can catch it
//	file.go: the function
//	- a line of it
//	+ the line that replaces it
//
// There may be several lines of either kind, or none with a plus. Indentation and the
// surrounding lines are ignored.
const directory = "internal/test/mutants/testdata"

// mutant is a small mistake in one file of the library, and what is known about it.
type mutant struct {
	name        string
	breaks      string // what goes wrong
	scenario    string // an id of internal/test/scenarios.md, or a section of the thesis
	test        string // a test that catches it; empty if none does
	survives    string // why no test can catch it; empty if one must
	testPackage string // the package of that test

	file          string // the file to change
	function      string // the function or Type.method to change; empty for the whole file
	before, after []string
}

// readMutants reads all mutants of a module. Survivors come first, because they run all
// tests and take longest. The others are sorted by scenario.
func readMutants(root string) ([]mutant, error) {
	names, err := filepath.Glob(filepath.Join(root, directory, "*.txt"))
	if err != nil {
		return nil, err
	}
	tests, err := indexTests(root)
	if err != nil {
		return nil, err
	}
	var all []mutant
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
			m, err := parseMutant(entry)
			if err != nil {
				return nil, fmt.Errorf("%s: %w in\n%s", name, err, entry)
			}
			for i, test := range strings.Split(m.test, " and ") {
				one := m
				if one.test = test; i > 0 {
					one.name += "/" + test
				}
				if one.testPackage, err = tests.packageOf(one); err != nil {
					return nil, err
				}
				all = append(all, one)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b mutant) int {
		return cmp.Or(-cmp.Compare(a.survives, b.survives), cmp.Compare(a.scenario, b.scenario))
	})
	return all, nil
}

const survives = "survives, since "

// parseMutant reads an entry.
func parseMutant(entry string) (m mutant, err error) {
	lines := strings.Split(entry, "\n")
	if len(lines) < 4 {
		return m, errors.New("there are fewer than four lines")
	}
	var known, place [2]string
	for i, pair := range []*[2]string{{}, &known, &place} {
		key, value, ok := strings.Cut(lines[i], ": ")
		if i == 2 && !ok {
			key, ok = strings.CutSuffix(lines[i], ":")
		}
		if !ok || key == "" || value == "" && i < 2 {
			return m, fmt.Errorf("line %q is not a name, a colon and a text", lines[i])
		}
		*pair = [2]string{key, value}
		if i == 0 {
			m.name, m.breaks = key, value
		}
	}
	m.scenario, m.file, m.function = known[0], place[0], place[1]
	if why, is := strings.CutPrefix(known[1], survives); is {
		m.survives = why
	} else {
		m.test = known[1]
	}
	for _, line := range lines[3:] {
		switch sign, text, _ := strings.Cut(line, " "); sign {
		case "-":
			m.before = append(m.before, strings.TrimSpace(text))
		case "+":
			m.after = append(m.after, strings.TrimSpace(text))
		default:
			return m, fmt.Errorf("line %q begins with neither - nor +", line)
		}
	}
	if len(m.before) == 0 {
		return m, errors.New("no line is changed")
	}
	return m, nil
}

// apply returns the content of the file with the mutation applied.
func (m mutant) apply(content string) (string, error) {
	start, end, err := m.bounds(content)
	if err != nil {
		return "", err
	}
	lines := strings.Split(content[start:end], "\n")
	found := -1
	for i := range len(lines) - len(m.before) + 1 {
		if !slices.EqualFunc(lines[i:i+len(m.before)], m.before, func(line, want string) bool { return strings.TrimSpace(line) == want }) {
			continue
		}
		if found >= 0 {
			return "", fmt.Errorf("%s: %s has the lines more than once", m.name, m.place())
		}
		found = i
	}
	if found < 0 {
		return "", fmt.Errorf("%s: %s does not have the lines", m.name, m.place())
	}
	lines = slices.Replace(lines, found, found+len(m.before), m.after...)
	return content[:start] + strings.Join(lines, "\n") + content[end:], nil
}

func (m mutant) place() string { return strings.TrimSpace(m.function + " in " + m.file) }

// bounds returns the byte range of the function in content.
func (m mutant) bounds(content string) (start, end int, err error) {
	if m.function == "" {
		return 0, len(content), nil
	}
	head := regexp.QuoteMeta(m.function)
	if receiver, method, is := strings.Cut(m.function, "."); is {
		head = fmt.Sprintf(`\((?:\w+ )?\*?%s(?:\[.*?\])?\) %s`, regexp.QuoteMeta(receiver), regexp.QuoteMeta(method))
	}
	at := regexp.MustCompile(`\nfunc ` + head + `[\[(]`).FindStringIndex(content)
	if at == nil {
		return 0, 0, fmt.Errorf("%s: there is no function %s", m.name, m.place())
	}
	end = len(content)
	if next := strings.Index(content[at[1]:], "\nfunc "); next >= 0 {
		end = at[1] + next
	}
	return at[0], end, nil
}

// testIndex maps each test to the directories that declare it.
type testIndex map[string][]string

var testFunction = regexp.MustCompile(`\nfunc (\w+)\(`)

// indexTests finds the tests and the scripts of a module.
func indexTests(root string) (testIndex, error) {
	index, module := testIndex{}, os.DirFS(root)
	for _, dir := range []string{".", "admin", "internal/*", "internal/*/*", "internal/test/acceptance/*"} {
		names, _ := fs.Glob(module, path.Join(dir, "*_test.go")) // the pattern is valid
		for _, name := range names {
			content, err := fs.ReadFile(module, name)
			if err != nil {
				return nil, err
			}
			for _, match := range testFunction.FindAllStringSubmatch(string(content), -1) {
				index[match[1]] = append(index[match[1]], path.Dir(name))
			}
		}
	}
	scripts, _ := fs.Glob(module, "internal/driver/testdata/scripts/*.txt")
	for _, name := range scripts {
		index["TestScript/"+strings.TrimSuffix(path.Base(name), ".txt")] = []string{"internal/driver"}
	}
	return index, nil
}

// packageOf returns the package of a mutant's test. It prefers the package of the changed file.
func (index testIndex) packageOf(m mutant) (string, error) {
	test, _, _ := strings.Cut(m.test, "/")
	if test == "TestScript" {
		test = m.test
	}
	switch dirs := index[test]; {
	case m.test == "":
		return "", nil
	case len(dirs) == 0:
		return "", fmt.Errorf("%s: there is no test %s", m.name, m.test)
	case slices.Contains(dirs, path.Dir(m.file)):
		return "./" + path.Dir(m.file), nil
	default:
		return "./" + dirs[0], nil
	}
}

// pattern returns the argument of -run that selects only the test.
func (m mutant) pattern() string {
	parts := strings.Split(m.test, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return strings.Join(parts, "/")
}
