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
