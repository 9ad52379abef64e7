package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/raft/raft/internal/test/testenv"
)

// outcome is the result of trying a mutant.
type outcome struct {
	mutant
	took    time.Duration
	by      string // the first test that failed; empty: none did
	how     string // a remark on that failure
	problem error  // why the result is unknown
}

// try applies the mutant to a copy of the module, runs its known test, runs all tests
// in the last of the sizes if that one passes, and undoes the change.
func try(ctx context.Context, root string, m mutant, sizes []string) outcome {
	start := time.Now()
	o := outcome{mutant: m}
	undo, err := m.install(root)
	if err != nil {
		o.problem = err
		return o
	}
	defer undo()
	if m.test != "" {
		o.runKnownTest(ctx, root, sizes)
	}
	if o.undecided() {
		o.run(ctx, root, sizes[len(sizes)-1], "-timeout=20m", "-skip="+selfCheck, "./...")
		if o.by != "" && m.test != "" {
			o.how = ", and not by " + m.test
		}
	}
	o.took = time.Since(start)
	return o
}

// runKnownTest runs the test that the entry names, in one size after the other.
func (o *outcome) runKnownTest(ctx context.Context, root string, sizes []string) {
	test, _, _ := strings.Cut(o.test, "/")
	undo, err := isolate(filepath.Join(root, o.testPackage), test)
	if err != nil {
		o.problem = err
		return
	}
	defer undo()
	timeouts := map[string]string{defaultRun: "2m", fullRun: "10m"}
	for _, size := range sizes {
		if o.undecided() {
			o.run(ctx, root, size, "-timeout="+timeouts[size], "-run="+o.pattern(), o.testPackage)
		}
	}
}

func (o outcome) undecided() bool { return o.by == "" && o.problem == nil }

// These settings of the environment select the size of a run.
const (
	defaultRun = testenv.FullVariable + "="
	fullRun    = testenv.FullVariable + "=1"
)

// selfCheck compares the mutants with the files that they change: it would catch
// every mutant, whatever the mutant breaks.
const selfCheck = "^TestMutantsFit$"

// install applies the mutant to a copy of the module, and returns a function that undoes it.
func (m mutant) install(root string) (undo func(), err error) {
	if m.file == "" {
		return func() {}, nil
	}
	name := filepath.Join(root, m.file)
	content, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	wrong, err := m.apply(string(content))
	if err != nil {
		return nil, err
	}
	return func() { os.WriteFile(name, content, 0o644) }, os.WriteFile(name, []byte(wrong), 0o644)
}

// run runs tests until one fails.
func (o *outcome) run(ctx context.Context, root, size string, arguments ...string) {
	command := exec.CommandContext(ctx, "go", append([]string{"test", "-vet=off", "-count=1", "-failfast", "-v"}, arguments...)...)
	command.Dir = root
	command.Env = append(command.Environ(), size)
	command.Cancel = func() error { return command.Process.Signal(os.Interrupt) }
	output, err := command.CombinedOutput()
	var exit *exec.ExitError
	switch out := string(output); {
	case ctx.Err() != nil:
		o.problem = ctx.Err()
	case err == nil:
	case !errors.As(err, &exit):
		o.problem = err
	case strings.Contains(out, " [build failed]") || strings.Contains(out, " [setup failed]"):
		o.problem = fmt.Errorf("it does not compile:\n%s", out)
	case strings.Contains(out, "*** Test killed"):
		o.problem = errors.New("a test did not end at its limit of time")
	case firstFailure(out) == "":
		o.problem = fmt.Errorf("no test failed, and %w:\n%s", err, out)
	default:
		o.by = firstFailure(out)
		if strings.Contains(out, "panic: test timed out after") {
			o.how = ", by its limit of time"
		}
	}
}

var (
	failLine = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)
	runLine  = regexp.MustCompile(`(?m)^=== RUN +(\S+)`)
)

// firstFailure returns the first test that failed, with its subtest if there is
// one. If the process exited without reporting a failure, it returns the last test that started.
func firstFailure(output string) string {
	output, _, _ = strings.Cut(output, "\nFAIL\t") // of the first package that failed
	first := ""
	for _, match := range failLine.FindAllStringSubmatch(output, -1) {
		if first != "" && !strings.HasPrefix(match[1], first+"/") {
			break
		}
		first = match[1]
	}
	if begun := runLine.FindAllStringSubmatch(output, -1); first == "" && len(begun) > 0 {
		first = begun[len(begun)-1][1]
	}
	return first
}

var errEscaped = errors.New("no test notices it")

// unexpected returns why the outcome differs from what the entry expects, or nil.
func (o outcome) unexpected() error {
	switch {
	case o.problem != nil:
		return o.problem
	case o.by != "" && o.survives != "":
		return fmt.Errorf("%s notices it, though %s", o.by, o.survives)
	case o.by == "" && o.survives == "":
		return errEscaped
	default:
		return nil
	}
}

// String returns a one-line summary of the outcome.
func (o outcome) String() string {
	what := "caught by " + o.by + o.how
	if err := o.unexpected(); err != nil {
		what = "WRONG: " + err.Error()
	} else if o.by == "" {
		what = "survives: " + o.survives
	}
	return fmt.Sprintf("%4.0fs  %-13s %-32s %s", o.took.Seconds(), o.scenario, o.name, what)
}

// report prints all outcomes in the given order.
func report(outcomes []outcome, took time.Duration) {
	fmt.Println()
	mutants, caught := 0, 0
	for _, o := range outcomes {
		fmt.Println(o)
		fmt.Println(strings.Repeat(" ", 21), o.breaks)
		if o.file != "" {
			mutants++
		}
		if o.by != "" {
			caught++
		}
	}
	fmt.Printf("\n%d of %d mutants are caught, in %v.\n", caught, mutants, took.Round(time.Second))
}

// judge returns an error if an outcome is unexpected, except for mayEscape mutants that no test has noticed.
func judge(outcomes []outcome, mayEscape int) error {
	wrong, escaped := 0, 0
	for _, o := range outcomes {
		switch err := o.unexpected(); {
		case errors.Is(err, errEscaped):
			escaped++
		case err != nil:
			wrong++
		}
	}
	if escaped > mayEscape {
		wrong += escaped
	}
	if wrong > 0 {
		return fmt.Errorf("%d outcomes are not what internal/test/mutants/testdata says", wrong)
	}
	return nil
}
