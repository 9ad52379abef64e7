package guard

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"
)

// touchy is an error that has a text, and panics in all its other methods.
type touchy struct{}

func (touchy) Error() string { return "touchy" }
func (touchy) Is(error) bool { panic("Is") }
func (touchy) As(any) bool   { panic("As") }
func (touchy) Unwrap() error { panic("Unwrap") }

func TestPanicBecomesAnError(t *testing.T) {
	_, err := Get("the callee", func() (int, error) { panic("a bug") })
	require.ErrorContains(t, err, "the callee panicked: a bug\n")
	require.ErrorContains(t, err, "guard_test.go")
}

func TestResultsPass(t *testing.T) {
	n, err := Get("", func() (int, error) { return 7, nil })
	require.NoError(t, err)
	require.Equal(t, 7, n)

	cause := &fs.PathError{Op: "read", Path: "file", Err: io.EOF}
	err = Call("", func() error { return cause })
	require.EqualError(t, err, cause.Error())
	require.ErrorIs(t, err, io.EOF)
	require.NotErrorIs(t, err, fs.ErrExist)
	var found *fs.PathError
	require.ErrorAs(t, err, &found)
	require.Same(t, cause, found)
}

func TestNoMethodOfAnErrorPanics(t *testing.T) {
	var missing *fs.PathError
	for text, err := range map[string]error{
		"touchy":         touchy{},
		"wrapped: <nil>": fmt.Errorf("wrapped: %w", missing),
		"an error of type *fs.PathError whose method Error panics, as that of a nil pointer does": missing,
	} {
		err = Error(err)
		require.EqualError(t, err, text)
		require.False(t, errors.Is(err, io.EOF))
		require.False(t, errors.As(err, new(interface{ Temporary() bool })))
	}
}
