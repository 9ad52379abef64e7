package rafttest

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// These replace testify, so that users of this package do not depend on it.

func noError(t *testing.T, err error, about ...string) {
	t.Helper()
	expect(t, err == nil, append(about, fmt.Sprint("want no error, got ", err))...)
}

func errorIs(t *testing.T, err, target error, about ...string) {
	t.Helper()
	expect(t, errors.Is(err, target), append(about, fmt.Sprintf("want an error that matches %q, got %v", target, err))...)
}

func errorIsNot(t *testing.T, err, target error, about ...string) {
	t.Helper()
	expect(t, err != nil && !errors.Is(err, target), append(about, fmt.Sprintf("want an error that does not match %q, got %v", target, err))...)
}

func errorContains(t *testing.T, err error, text string) {
	t.Helper()
	expect(t, err != nil && strings.Contains(err.Error(), text), fmt.Sprintf("want an error that says %q, got %v", text, err))
}

func expect(t *testing.T, holds bool, otherwise ...string) {
	t.Helper()
	if !holds {
		t.Fatal(strings.Join(otherwise, ": "))
	}
}

// equal may be called from any goroutine.
func equal[T any](t *testing.T, want, got T, about ...string) {
	t.Helper()
	if !reflect.DeepEqual(want, got) {
		t.Error(strings.Join(append(about, fmt.Sprintf("want %.500s, got %.500s", fmt.Sprintf("%+v", want), fmt.Sprintf("%+v", got))), ": "))
	}
}
