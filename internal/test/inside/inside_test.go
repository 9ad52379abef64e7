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

func TestChangeOfACopyShowsOnlyInItsDigest(t *testing.T) {
	for name, change := range map[string]func(*whole){
		"field":   func(w *whole) { *Field[int](w, "own.number")++ },
		"pointer": func(w *whole) { *Field[int](w, "first.number")++ },
		"set":     func(w *whole) { Set(w, "first.number", uint8(7)) },
		"clear":   func(w *whole) { Clear(w, "list") },
		"elements": func(w *whole) {
			for _, element := range Elements(w, "list") {
				Clear(*element.(**part), "number")
			}
		},
		"nil":     func(w *whole) { w.first = nil },
		"element": func(w *whole) { w.list[1].number++ },
		"length":  func(w *whole) { w.list = w.list[:1] },
		"value":   func(w *whole) { w.byKey["a"][0]++ },
		"key":     func(w *whole) { delete(w.byKey, "b") },
		"array":   func(w *whole) { w.pair[0].number++ },
	} {
		original := newWhole()
		copied := Copy(sharesText, original)
		require.Equal(t, Digest(original), Digest(copied), name)
		change(copied)
		require.NotEqual(t, Digest(original), Digest(copied), name)
		require.Equal(t, newWhole(), original, name)
	}
}

func TestCopyKeepsWhatIsTheSame(t *testing.T) {
	original := newWhole()
	copied := Copy(sharesText, original)
	require.Same(t, copied.first, copied.list[0])
	require.Same(t, original.text, copied.text)
}
