package main

import (
	"errors"
	"os"
	"runtime"
	"runtime/pprof"
)

// profile starts profiling if the task asks for it, and returns a function that stops it and writes the
// files. Profiles include the warm-up, and slow the cell down.
func (t task) profile() (stop func() error, err error) {
	if t.Profiles == "" {
		return func() error { return nil }, nil
	}
	cpu, err := os.Create(t.Profiles + ".cpu.pprof")
	if err != nil {
		return nil, err
	}
	runtime.SetMutexProfileFraction(10)
	runtime.SetBlockProfileRate(10_000)
	if err := pprof.StartCPUProfile(cpu); err != nil {
		return nil, err
	}
	return func() error {
		pprof.StopCPUProfile()
		errs := []error{cpu.Close()}
		for _, name := range []string{"allocs", "mutex", "block"} {
			errs = append(errs, t.writeProfile(name))
		}
		return errors.Join(errs...)
	}, nil
}

func (t task) writeProfile(name string) error {
	file, err := os.Create(t.Profiles + "." + name + ".pprof")
	if err != nil {
		return err
	}
	return errors.Join(pprof.Lookup(name).WriteTo(file, 0), file.Close())
}

// profiled runs one phase of a cell, which gets its own profiles.
func (t task) profiled(phase string, run func() error) error {
	if t.Profiles != "" {
		t.Profiles += "-" + phase
	}
	stop, err := t.profile()
	if err != nil {
		return err
	}
	return errors.Join(run(), stop())
}
