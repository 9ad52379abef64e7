package main

import (
	"os"
	"path/filepath"
	"regexp"
)

var (
	testName        = regexp.MustCompile(`\b(?:Test|Benchmark|Fuzz)\w+`)
	testDeclaration = regexp.MustCompile(`(?m)^func (?:Test|Benchmark|Fuzz)\w+\(`)
	commentLine     = regexp.MustCompile(`(?m)^\s*//.*$`)
)

// isolate renames the other tests in a directory to _, and returns a function that undoes it.
// The compiler generates no code for such functions, which saves a third of the time of a mutant.
// TestMain stays, and so does a test that the code mentions: another may run it as a process.
func isolate(dir, test string) (undo func(), err error) {
	names, _ := filepath.Glob(filepath.Join(dir, "*_test.go")) // the pattern is valid
	contents := map[string][]byte{}
	mentions := map[string]int{"TestMain": 1, test: 1}
	for _, name := range names {
		if contents[name], err = os.ReadFile(name); err != nil {
			return nil, err
		}
		for _, word := range testName.FindAll(commentLine.ReplaceAll(contents[name], nil), -1) {
			mentions[string(word)]++
		}
	}
	undo = func() {
		for name, content := range contents {
			os.WriteFile(name, content, 0o644)
		}
	}
	for name, content := range contents {
		content = testDeclaration.ReplaceAllFunc(content, func(declaration []byte) []byte {
			if mentions[string(testName.Find(declaration))] > 1 {
				return declaration
			}
			return []byte("func _(")
		})
		if err := os.WriteFile(name, content, 0o644); err != nil {
			undo()
			return nil, err
		}
	}
	return undo, nil
}
