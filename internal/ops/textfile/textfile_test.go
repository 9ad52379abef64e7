package textfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTextIsReadAsEditorsSaveIt(t *testing.T) {
	name := filepath.Join(t.TempDir(), "text")
	for _, saved := range []string{"aé", "\ufeffaé", "\xff\xfea\x00\xe9\x00", "\xfe\xff\x00a\x00\xe9"} {
		require.NoError(t, os.WriteFile(name, []byte(saved), 0o600))
		text, err := Read(name, 3)
		require.NoError(t, err)
		require.Equal(t, "aé", string(text))
		_, err = Read(name, 2)
		require.ErrorContains(t, err, "too large")
	}
}
