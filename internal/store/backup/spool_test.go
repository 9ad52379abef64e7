package backup

import (
	"errors"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// tempFile is a file that is removed when it is closed.
type tempFile struct{ *os.File }

func (f tempFile) Close() error { return errors.Join(f.File.Close(), os.Remove(f.Name())) }

// A file that was cut or changed must not become a backup with good checksums.
func TestSpoolChecksItsFile(t *testing.T) {
	for _, content := range []string{"", "1234", "12x45"} {
		name := t.TempDir() + "/spool"
		s := NewSpool(0, func() (File, error) { return os.Create(name) })
		_, err := s.Write([]byte("12345"))
		require.NoError(t, err)
		s.End(io.EOF)
		require.NoError(t, os.WriteFile(name, []byte(content), 0o600))
		_, err = io.ReadAll(s)
		require.ErrorContains(t, err, "temporary file")
		require.NoError(t, s.Close())
	}
}

func TestSpoolEndsWhileItsDiskIsBusy(t *testing.T) {
	var s *Spool
	name := t.TempDir() + "/spool"
	s = NewSpool(0, func() (File, error) {
		s.End(io.ErrClosedPipe)
		require.NoError(t, s.Close())
		file, err := os.Create(name)
		return tempFile{file}, err
	})
	_, err := s.Write([]byte("12345"))
	require.ErrorIs(t, err, errAbandoned)
	require.NoFileExists(t, name)
}

func TestIgnoredWriteErrorReachesTheReader(t *testing.T) {
	full := errors.New("the disk is full")
	s := NewSpool(10, func() (File, error) { return nil, full })
	_, _ = s.Write(make([]byte, 11))
	_, _ = s.Write([]byte("the rest"))
	s.End(io.EOF)
	_, err := io.ReadAll(s)
	require.ErrorIs(t, err, full)
}
