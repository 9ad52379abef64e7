package fleet

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// mountVolumes gives each of the first hosts a small volume, at a directory in its DataDir. That needs root.
func (c *cluster) mountVolumes(name string, megabytes int) (dirOf func(raft.NodeID) string) {
	dirOf = func(id raft.NodeID) string { return filepath.Join(c.dir, string(id), name) }
	for id := range c.peers {
		require.NoError(c.t, os.MkdirAll(dirOf(id), 0o700))
		if err := syscall.Mount("tmpfs", dirOf(id), "tmpfs", 0, fmt.Sprintf("size=%dm,mode=700", megabytes)); err != nil {
			c.t.Skip("cannot mount a volume: ", err)
		}
		c.t.Cleanup(func() { require.NoError(c.t, syscall.Unmount(dirOf(id), syscall.MNT_DETACH)) })
	}
	return dirOf
}

func TestVolumesThatAnotherProgramFills(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, dir string
		left      int64 // bytes, which are less than the margin of the store
	}{{"DataDir nearly", ".", 1280 << 10}, {"DataDir", ".", 0}, {"database", storeDir, 0}}
	for _, test := range tests[:sized(1, len(tests))] {
		t.Run(test.name, func(t *testing.T) {
			parallelBubble(t, 3, func(t *testing.T, c *cluster) {
				dirOf := c.mountVolumes(test.dir, 12)
				set := func(id raft.NodeID, isFull bool) {
					ballast := filepath.Join(dirOf(id), "ballast")
					if !isFull {
						require.NoError(t, os.Remove(ballast))
						return
					}
					require.ErrorIs(t, os.WriteFile(ballast, make([]byte, 12<<20), 0o600), syscall.ENOSPC)
					info, err := os.Stat(ballast)
					require.NoError(t, err)
					require.NoError(t, os.Truncate(ballast, info.Size()-test.left))
				}
				fullVolumes{set: set, canStart: true, canLog: test.left > 0 || test.dir == storeDir}.test(t, c)
			})
		})
	}
}

func TestDropTableFreesAVolumeThatItsDataHasFilled(t *testing.T) {
	t.Parallel()
	for _, name := range sized([]string{"."}, []string{".", storeDir}) {
		t.Run(filepath.Join("DataDir", name), func(t *testing.T) {
			parallelBubble(t, 1, func(t *testing.T, c *cluster) {
				const valueBytes = 128 << 10
				c.mountVolumes(name, 16)
				c.alsoConfigure(func(config *Config) {
					config.Apply = func(tx Tx, seed []byte) ([]byte, error) {
						noise := make([]byte, valueBytes)
						_, _ = mathrand.NewChaCha8([32]byte(seed)).Read(noise)
						tx.Set(seed, noise)
						return nil, nil
					}
				})
				c.begin(1, 2)
				fill := func() (written int) {
					for ; ; written += valueBytes {
						seed := []byte(rand.Text() + rand.Text())
						if _, err := c.host("h1").Execute(c.ctx(10*time.Second), Request{Table: "t", Key: seed, Data: seed}); err != nil {
							requireNotAccepted(t, err, raft.ErrDiskFull)
							return written
						}
					}
				}
				require.Greater(t, fill(), 6<<20)
				c.stop("h1")
				c.start("h1")
				require.NoError(t, c.host("h1").DropTable(c.ctx(time.Minute), "t"))
				require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "t", 2))
				require.Greater(t, fill(), 6<<20)
			})
		})
	}
}
