package snapshot

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// A reader can finish an open snapshot while others are taken, received and removed.
func TestReadersBesideWriterAndReceiver(t *testing.T) {
	for name, fs := range map[string]vfs.FS{"memory": vfs.NewMemory(), "os": unsyncedFS{vfs.OS()}} {
		t.Run(name, func(t *testing.T) {
			rounds := testenv.Size[uint64](10, 100)
			s, err := openClean(fs, filepath.ToSlash(t.TempDir()), smallOptions(1))
			require.NoError(t, err)
			mustTake(t, s, at(1))
			var files []remoteFile
			for i := range rounds {
				files = append(files, newRemoteFile(t, at(10*i+15), 1))
			}
			var makers, readers sync.WaitGroup
			var done atomic.Bool
			var reads atomic.Int64
			for range 3 {
				readers.Go(func() {
					for !done.Load() || reads.Load() < 50 {
						if err := readAll(s); err != nil {
							t.Error(err)
							return
						}
						reads.Add(1)
					}
				})
			}
			makers.Go(func() {
				for i := range rounds {
					if _, err := take(s, at(10*i+10), true); err != nil && !errors.Is(err, ErrNotNewer) {
						t.Error(err)
					}
				}
			})
			makers.Go(func() {
				for _, f := range files {
					if err := f.receive(s, 300); err != nil && !errors.Is(err, ErrNotNewer) {
						t.Error(err)
					}
				}
			})
			makers.Wait()
			done.Store(true)
			readers.Wait()
			found := checkedIDs(t, s)
			require.Len(t, found, 2)
			require.GreaterOrEqual(t, found[0].Index, 10*rounds)
			left, err := fs.List(s.dir)
			require.NoError(t, err)
			require.Equal(t, namesOf(found...), left)
		})
	}
}

// readAll reads each listed snapshot in every way. One may be removed meanwhile.
func readAll(s *Store) error {
	for _, info := range s.List() {
		err := errors.Join(info.Err, check(s, info.ID), readRaw(s, info))
		if err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return fmt.Errorf("%v: %w", info, err)
		}
	}
	return nil
}

func readRaw(s *Store, info Info) error {
	raw, err := s.Raw(info.ID)
	if err != nil {
		return err
	}
	defer raw.Close()
	if raw.Info() != info {
		return fmt.Errorf("it is %v", raw.Info())
	}
	n, err := io.Copy(io.Discard, io.NewSectionReader(raw, 0, info.Size))
	if n != info.Size {
		return fmt.Errorf("read %d bytes: %w", n, err)
	}
	return err
}
