// Command simcover checks that the simulation executes the decision logic. It reads a cover profile
// of TestSimulation and TestHostSimulation, and fails if less than 85 % of the statements of a selected file were executed:
//
//	make simcover
package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	root       = "github.com/raft/raft/"
	minPercent = 85
)

// patterns select the files that the simulation must execute.
var patterns = []string{"internal/core/*.go", "internal/core/raftlog/*.go", "internal/driver/*.go", "internal/driver/*/*.go",
	"internal/procedure/*.go", "internal/replica/*.go", "internal/host/*.go", "internal/host/pulse/*.go", "internal/reach/*.go"}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: simcover PROFILE")
		os.Exit(2)
	}
	profile, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = check(os.Stdout, string(profile))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "simcover:", err)
		os.Exit(1)
	}
}

// coverage counts the statements of a file.
type coverage struct{ executed, all int }

// String rounds down, so that a failing file never appears to meet the minimum.
func (c coverage) String() string {
	return fmt.Sprintf("%5.1f %%, %d of %d statements", float64(1000*c.executed/c.all)/10, c.executed, c.all)
}

// check prints the coverage of each selected file. Its error lists the files below the minimum, and the
// patterns that select nothing.
func check(out io.Writer, profile string) error {
	files, err := parse(profile)
	if err != nil {
		return err
	}
	var faults []error
	names := slices.Sorted(maps.Keys(files))
	for _, pattern := range patterns {
		found := false
		for _, name := range names {
			if matches, _ := path.Match(root+pattern, name); !matches {
				continue
			}
			found = true
			line := fmt.Sprintf("%-36s %v", strings.TrimPrefix(name, root), files[name])
			fmt.Fprintln(out, line)
			if c := files[name]; 100*c.executed < minPercent*c.all {
				faults = append(faults, errors.New(line))
			}
		}
		if !found {
			faults = append(faults, fmt.Errorf("%-36s matches no file of the profile", pattern))
		}
	}
	if len(faults) > 0 {
		return fmt.Errorf("the simulation must execute %d %% of each file:\n%w", minPercent, errors.Join(faults...))
	}
	return nil
}

// block is a line of a profile: file, range, number of statements, number of executions.
var block = regexp.MustCompile(`^(.+):(\d+\.\d+,\d+\.\d+) (\d{1,9}) (\d+)$`)

// parse returns the coverage of the files that have statements, by import path and name. A block may appear
// once for each test.
func parse(profile string) (map[string]coverage, error) {
	lines := strings.Split(strings.TrimSpace(profile), "\n")
	if !strings.HasPrefix(lines[0], "mode: ") {
		return nil, fmt.Errorf("the profile begins with %q, want its mode", lines[0])
	}
	files := map[string]coverage{}
	isExecuted := map[[2]string]bool{} // by file and range
	for i, line := range lines[1:] {
		fields := block.FindStringSubmatch(line)
		if fields == nil {
			return nil, fmt.Errorf("line %d of the profile is %q, want a block", i+2, line)
		}
		statements, _ := strconv.Atoi(fields[3]) // at most nine digits
		if statements == 0 {
			continue
		}
		c, place := files[fields[1]], [2]string{fields[1], fields[2]}
		was, isKnown := isExecuted[place]
		if !isKnown {
			c.all += statements
		}
		if isExecuted[place] = was || fields[4] != "0"; isExecuted[place] != was {
			c.executed += statements
		}
		files[fields[1]] = c
	}
	return files, nil
}
