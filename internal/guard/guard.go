// Package guard calls the code of an application, so that a panic in it does not end the process. The methods of an
// error that such code returns belong to the application too.
package guard

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// Do calls f, and returns a panic in it as an error, which names the callee and has the stack.
func Do(callee string, f func()) (panicked error) {
	defer func() {
		if p := recover(); p != nil {
			panicked = fmt.Errorf("%s panicked: %v\n%s", callee, p, debug.Stack())
		}
	}()
	f()
	return nil
}

// Call is [Do] for a function that returns an error, which it passes through [Error].
func Call(callee string, f func() error) (err error) {
	if panicked := Do(callee, func() { err = f() }); panicked != nil {
		return panicked
	}
	return Error(err)
}

// Get is [Call] for a function that also returns a value.
func Get[T any](callee string, f func() (T, error)) (value T, err error) {
	err = Call(callee, func() (err error) {
		value, err = f()
		return err
	})
	return value, err
}

// Error returns an error that has the text of err and matches what err does, but never panics. If err has no text,
// as a nil pointer usually has none, the result names its type. That text is the same in every process.
func Error(err error) error {
	if err == nil {
		return nil
	}
	var text string
	if !Survives(func() { text = err.Error() }) {
		return fmt.Errorf("an error of type %T whose method Error panics, as that of a nil pointer does", err)
	}
	return &guarded{text, err}
}

// Survives calls f, and reports whether it has returned without a panic.
func Survives(f func()) (hasReturned bool) {
	defer func() {
		if !hasReturned {
			_ = recover()
		}
	}()
	f()
	return true
}

// guarded has no method Unwrap, by which package errors would reach err without a guard.
type guarded struct {
	text string
	err  error
}

func (g *guarded) Error() string { return g.text }

func (g *guarded) Is(target error) (is bool) {
	return Survives(func() { is = errors.Is(g.err, target) }) && is
}

func (g *guarded) As(target any) (is bool) {
	return Survives(func() { is = errors.As(g.err, target) }) && is
}
