// Command mutants tests the tests. It applies small mistakes (mutants), one at a time, to a
// copy of the module, and checks that a test catches each:
//
//	go run ./internal/test/mutants [-run REGEXP] [-sample N [-seed N]] [-quick] [-workers N]
//
// The mutants are listed in testdata. Each names a test that is known to catch it. That test
// runs first, and the others run only if it passes. If no test can catch a mutant, its entry
// says why. The command fails if a mutant is not caught, is caught although it should survive,
// matches no line or does not compile.
//
// With -quick the tests run only in their small sizes, and must catch nine mutants in ten.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"
)

// options are the flags of the command.
type options struct {
	only    string
	sample  uint
	seed    uint64
	isQuick bool
	workers int
}

func main() {
	var o options
	flag.StringVar(&o.only, "run", "", "only mutants whose name, scenario or file matches this `regexp`")
	flag.UintVar(&o.sample, "sample", 0, "draw so many of them at random; 0: take all")
	flag.Uint64Var(&o.seed, "seed", rand.Uint64(), "the seed of that draw")
	flag.BoolVar(&o.isQuick, "quick", false, "try only the small sizes of the tests")
	flag.IntVar(&o.workers, "workers", 2, "how many are tried at the same time")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// unchanged is the control, and mutates nothing. Its tests must pass, or failures
// with the other mutants prove nothing.
var unchanged = mutant{name: "unchanged", breaks: "Nothing.", scenario: "-", survives: "nothing is changed"}

// run tries the mutants of the module in the working directory.
func run(ctx context.Context, o options) error {
	start := time.Now()
	all, err := readMutants(".")
	if err != nil {
		return err
	}
	chosen, err := o.choose(all)
	if err != nil {
		return err
	}
	if o.sample > 0 {
		fmt.Printf("%d of %d mutants, drawn with -seed %d\n", len(chosen), len(all), o.seed)
	}
	sizes, mayEscape := []string{defaultRun, fullRun}, 0
	if o.isQuick {
		sizes, mayEscape = sizes[:1], len(chosen)/10
	}
	outcomes, err := tryAll(ctx, append([]mutant{unchanged}, chosen...), sizes, max(1, o.workers))
	if err != nil {
		return err
	}
	report(outcomes, time.Since(start))
	return judge(outcomes, mayEscape)
}

// choose returns the mutants that the options select.
func (o options) choose(all []mutant) (chosen []mutant, err error) {
	pattern, err := regexp.Compile(o.only)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		if o.isQuick && m.survives != "" {
			continue // no run can catch it
		}
		if pattern.MatchString(m.name) || pattern.MatchString(m.scenario) || pattern.MatchString(m.file) {
			chosen = append(chosen, m)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no mutant matches %q", o.only)
	}
	for random := rand.New(rand.NewPCG(o.seed, 0)); o.sample > 0 && uint(len(chosen)) > o.sample; {
		i := random.IntN(len(chosen))
		chosen = slices.Delete(chosen, i, i+1)
	}
	return chosen, nil
}

// tryAll tries mutants in one copy of the module per worker, and returns the outcomes
// in the order of the mutants.
func tryAll(ctx context.Context, mutants []mutant, sizes []string, workers int) ([]outcome, error) {
	outcomes := make([]outcome, len(mutants))
	next := make(chan int)
	failures := make([]error, workers)
	var group sync.WaitGroup
	for w := range workers {
		group.Go(func() {
			failures[w] = inCopy(func(root string) {
				for i := range next {
					outcomes[i] = try(ctx, root, mutants[i], sizes)
					fmt.Println(outcomes[i])
				}
			})
			for range next { // drain the channel if the copy failed
			}
		})
	}
	for i := range mutants {
		if ctx.Err() != nil {
			break
		}
		next <- i
	}
	close(next)
	group.Wait()
	return outcomes, errors.Join(append(failures, ctx.Err())...)
}

// inCopy calls f with a copy of the module, which it removes afterwards.
func inCopy(f func(root string)) error {
	root, err := os.MkdirTemp("", "mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(root)
	if err := copyTree(root, "."); err != nil {
		return err
	}
	f(root)
	return nil
}

// copyTree copies all files except .git and build output.
func copyTree(to, from string) error {
	return filepath.WalkDir(from, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == ".git" || name == "bin"):
			return fs.SkipDir
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o755)
		case !entry.Type().IsRegular():
			return nil
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, name), content, 0o644)
	})
}
