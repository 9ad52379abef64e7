package conventions_test

import (
	"bytes"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// No file holds reminders, merge markers, or details of the machine that it was
// written on.
func TestNothingIsLeftBehind(t *testing.T) {
	leftovers := []struct {
		hints string // each match has one of these, and they are found a hundred times faster
		*regexp.Regexp
	}{
		{"ODO IXME XX HAC", regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|X` + `XX|HA` + `CK)\b`)},
		{"home/ root/ Users/ /work mnt/", regexp.MustCompile(`(^|[\s"'` + "`" + `(=:])/(home|root|Users|work|workspace|mnt)/\w`)},
		{"://", regexp.MustCompile(`https?://[^\s)]*(proxy|mirror|registry)`)},
		{"<<< >>> ====", regexp.MustCompile(`(?m)^(<{7} |>{7} |={7}$)`)}, // merge markers
	}
	walk(t, ".", true, func(name string) {
		data, err := fs.ReadFile(project, name)
		require.NoError(t, err)
		if !utf8.Valid(data) || bytes.ContainsRune(data, 0) {
			return
		}
		for _, leftover := range leftovers {
			if !slices.ContainsFunc(strings.Fields(leftover.hints), func(hint string) bool { return bytes.Contains(data, []byte(hint)) }) {
				continue
			}
			if at := leftover.FindIndex(data); at != nil {
				t.Errorf("%s:%d: %q", name, 1+bytes.Count(data[:at[0]], []byte("\n")), data[at[0]:at[1]])
			}
		}
	})
}
