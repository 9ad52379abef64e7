// Command mutants tests the tests. It makes small mistakes (mutants) in the library, one at a time, and checks that a test catches each:
//
//	go run ./internal/test/mutants [-run REGEXP]
//
// The mutants are listed in testdata, each with its test. No file of the module changes. The command fails if a test misses its mutant,
// or fails without it, and if a mutant matches no line or does not compile.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

func main() {
	only := flag.String("run", "", "only mutants whose name, scenario, file or test matches this `regexp`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *only); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// run tries the mutants of the module in the working directory.
func run(ctx context.Context, only string) error {
	pattern, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	mutants, err := readMutants(".")
	if err != nil {
		return err
	}
	mutants = slices.DeleteFunc(mutants, func(m mutant) bool {
		return !slices.ContainsFunc([]string{m.name, m.scenario, m.file, m.test}, pattern.MatchString)
	})
	if len(mutants) == 0 {
		return fmt.Errorf("no mutant matches %q", only)
	}
	dir, err := os.MkdirTemp("", "mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tests, err := buildTests(ctx, dir, mutants)
	if err != nil {
		return err
	}
	var workers sync.WaitGroup
	var next, caught atomic.Int64
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := next.Add(1) - 1; int(i) < len(mutants) && ctx.Err() == nil; i = next.Add(1) - 1 {
				m, began := mutants[i], time.Now()
				verdict, err := judge(m, tests.runner(ctx, m))
				if err != nil {
					verdict = "WRONG: " + err.Error()
				} else {
					caught.Add(1)
				}
				fmt.Printf("%4.0fs  %-13s %-45s %s\n", time.Since(began).Seconds(), m.scenario, m.name, verdict)
			}
		})
	}
	workers.Wait()
	if missed := len(mutants) - int(caught.Load()); missed > 0 {
		return fmt.Errorf("%d of %d are not caught", missed, len(mutants))
	}
	fmt.Printf("All %d mutants are caught.\n", len(mutants))
	return nil
}

var (
	failedSeed = regexp.MustCompile(`seed \d+: .{0,80}`)
	failedTest = regexp.MustCompile(`--- FAIL: \S+|(?m:^panic: .{0,80})`)
)

// judge returns how the mutant's test fails with it, in the small size or else in the full one. It must pass without it. A test that
// hangs or is killed proves nothing, and neither does a sweep that fails without a seed.
func judge(m mutant, run runner) (string, error) {
	evidence := failedTest
	if m.test == "TestSimulation" || m.test == "TestHostSimulation" {
		evidence = failedSeed
	}
	for _, isFull := range []bool{false, true} {
		err := run(true, isFull)
		if err == nil {
			continue
		}
		failure := evidence.FindString(err.Error())
		if failure == "" || strings.Contains(failure, "test timed out") {
			return "", fmt.Errorf("%s ends without a verdict: %w", m.test, err)
		}
		if err := run(false, isFull); err != nil {
			return "", fmt.Errorf("%s also fails without the mistake: %w", m.test, err)
		}
		return failure, nil
	}
	return "", fmt.Errorf("%s passes. %s", m.test, m.breaks)
}
