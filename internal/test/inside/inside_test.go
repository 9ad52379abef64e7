package inside

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

type part struct{ number int }

type whole struct {
	own   part
	first *part
	list  []*part
	byKey map[string][]int
	pair  [1]*part
	text  *string
}

func newWhole() *whole {
	first := &part{1}
	return &whole{own: part{6}, first: first, list: []*part{first, {2}}, byKey: map[string][]int{"a": {3}, "b": {4}}, pair: [1]*part{{5}}, text: new(string)}
}

var sharesText = &Copier{IsShared: func(t reflect.Type) bool { return t == reflect.TypeFor[*string]() }}

func TestChangeOfACopyLeavesTheOriginal(t *testing.T) {
	original := newWhole()
	w := Copy(sharesText, original)
	require.Equal(t, original, w)
	w.own.number++
	w.first.number++
	w.list[1].number++
	w.byKey["a"][0]++
	delete(w.byKey, "b")
	w.pair[0].number++
	require.Equal(t, newWhole(), original)
}

func TestEachFindsVariablesByType(t *testing.T) {
	w := newWhole()
	Each(w, func(number *int) { *number *= 10 })
	require.Equal(t, []int{60, 10, 2}, []int{w.own.number, w.first.number, w.list[1].number})
	require.Panics(t, func() { Each(w, func(*float64) {}) })
}

func TestCopyKeepsWhatIsTheSame(t *testing.T) {
	original := newWhole()
	copied := Copy(sharesText, original)
	require.Same(t, copied.first, copied.list[0])
	require.Same(t, original.text, copied.text)
}
