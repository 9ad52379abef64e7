package main

import (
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

// directory holds the mutants, relative to the module root. It has a file for each subject. The mistakes in
// seeds.txt are those that 500 random seeds must find without an aimed test. An entry is
//
//	name: what goes wrong.
//	SCENARIO: the test that catches it, or several with "and" between them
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
	scenario    string // an id of internal/test/scenarios, or a section of the thesis
	test        string // a test that catches it
	testPackage string // the package of that test

	file          string // the file to change
	function      string // the function or Type.method to change
	before, after []string
}

// readMutants reads all mutants of a module.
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
	return all, nil
}

// parseMutant reads an entry.
func parseMutant(entry string) (m mutant, err error) {
	lines := strings.Split(entry, "\n")
	if len(lines) < 4 {
		return m, errors.New("there are fewer than four lines")
	}
	for i, fields := range [][2]*string{{&m.name, &m.breaks}, {&m.scenario, &m.test}, {&m.file, &m.function}} {
		key, value, _ := strings.Cut(lines[i], ": ")
		if key == "" || value == "" {
			return m, fmt.Errorf("line %q is not a name, a colon and a text", lines[i])
		}
		*fields[0], *fields[1] = key, value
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

// apply returns the body of the function with the mistake.
func (m mutant) apply(body string) (string, error) {
	lines := strings.Split("{\n"+strings.Trim(body[1:len(body)-1], "\n")+"\n}", "\n") // also if it has only one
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
	return strings.Join(lines, "\n"), nil
}

func (m mutant) place() string { return m.function + " in " + m.file }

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
