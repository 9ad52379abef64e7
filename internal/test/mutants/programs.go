package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/raft/raft/internal/test/testenv"
)

// programs are compiled tests that contain all mutants.
type programs struct {
	ofPackage map[string]string // the name of the program
	controls  sync.Map          // of each control, a func() error that runs it once
}

// control is a run of a test without a mistake.
type control struct {
	test, testPackage string
	isFull            bool
}

// buildTests compiles the packages of the mutants' tests into a directory.
func buildTests(ctx context.Context, dir string, mutants []mutant) (*programs, error) {
	overlay, err := writeOverlay(dir, mutants)
	if err != nil {
		return nil, err
	}
	p := &programs{ofPackage: map[string]string{}}
	for i, m := range mutants {
		if p.ofPackage[m.testPackage] != "" {
			continue
		}
		name := filepath.Join(dir, strconv.Itoa(i)+".test")
		build := exec.CommandContext(ctx, "go", "test", "-vet=off", "-overlay", overlay, "-c", "-o", name, m.testPackage)
		build.Stderr = os.Stderr
		if err := build.Run(); err != nil {
			return nil, fmt.Errorf("the mutants do not compile: %w", err)
		}
		p.ofPackage[m.testPackage] = name
	}
	return p, nil
}

// runner runs the test of one mutant, and returns how it has failed.
type runner func(withMistake, isFull bool) error

func (p *programs) runner(ctx context.Context, m mutant) runner {
	return func(withMistake, isFull bool) error {
		if withMistake {
			return p.run(ctx, m, m.name, isFull)
		}
		once, _ := p.controls.LoadOrStore(control{m.test, m.testPackage, isFull}, sync.OnceValue(func() error { return p.run(ctx, m, "", isFull) }))
		return once.(func() error)()
	}
}

func (p *programs) run(ctx context.Context, m mutant, mistake string, isFull bool) error {
	size, timeout := "", "2m"
	if isFull {
		size, timeout = "1", "10m"
	}
	test := exec.CommandContext(ctx, p.ofPackage[m.testPackage], "-test.failfast", "-test.timeout", timeout, "-test.run", m.pattern())
	test.Dir = m.testPackage
	test.Env = append(test.Environ(), testenv.FullVariable+"="+size, mutantVariable+"="+mistake)
	if output, err := test.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, output)
	}
	return nil
}
