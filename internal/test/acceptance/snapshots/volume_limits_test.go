package snapshots_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// largeVolume gives a log its usual files.
const largeVolume = 4 << 30

// putUntilRefused writes a few keys until the disks are full. Other programs take whatever the nodes free.
func (c *volumeCluster) putUntilRefused(take func(*vfs.Memory)) (err error) {
	c.T.Helper()
	for i := 0; err == nil; i++ {
		require.Less(c.T, i, 4*volumeBytes/valueBytes, "no command is refused")
		for _, volume := range c.volumes {
			take(volume)
		}
		err = c.putAndResolve(i % 5)
	}
	return err
}

// putAndResolve is put for a leader that may accept a command for which the others have no space. It then steps down.
// A node without space may not learn the outcome.
func (c *volumeCluster) putAndResolve(key int) error {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c.version++
	node := c.Node(c.AnyLeader())
	_, err := node.Propose(ctx, []byte(row(fmt.Sprint(key), c.version)))
	isCommitted := err == nil
	if unknown := (*raft.OutcomeUnknownError)(nil); errors.As(err, &unknown) {
		if isCommitted, err = node.Resolve(ctx, unknown.Index, unknown.Term); errors.Is(err, context.DeadlineExceeded) {
			require.Contains(c.T, node.Status().Causes, raft.CauseDiskFull, "the outcome stays unknown")
			c.undecided = append(c.undecided, undecided{fmt.Sprint(key), c.version})
			return nil
		}
	}
	if isCommitted {
		c.written[fmt.Sprint(key)] = c.version
	}
	if errors.Is(err, raft.ErrNotLeader) {
		return nil
	}
	return err
}

func TestQuotaAndLackOfInodesAreAFullDisk(t *testing.T) {
	t.Parallel()
	for reason, take := range map[string]func(*vfs.Memory){
		"inodes are free": func(volume *vfs.Memory) {
			_, inodes := volume.Used()
			volume.SetInodes(inodes)
		},
		"quota": func(volume *vfs.Memory) {
			bytes, _ := volume.Used()
			volume.SetQuota(bytes)
		},
	} {
		t.Run(reason, func(t *testing.T) {
			forEachKind(t, []string{inMemory, durable}, func(t *testing.T, kind string) {
				c := startOnVolumesOf(t, 3, largeVolume, tables(kind))
				require.ErrorIs(t, c.putUntilRefused(take), raft.ErrDiskFull)
				c.requireWritten(c.AnyLeader())
				c.Eventually(convergeTime, "a status with the reason", func() bool {
					return slices.ContainsFunc(c.IDs, func(id raft.NodeID) bool { return c.isFull(id) && strings.Contains(c.Status(id).Reason, reason) })
				})

				for range 2 {
					c.cutPower(c.IDs...)
					c.Start(c.IDs...)
					c.requireWritten(c.AnyLeader())
					require.ErrorIs(t, c.putUntilRefused(take), raft.ErrDiskFull)
					c.requireWritten(c.AnyLeader())
				}
				for _, volume := range c.volumes {
					volume.SetInodes(0)
					volume.SetQuota(0)
				}
				c.awaitRoom()
				c.putMany(c.Leader(), 20, volumeBytes/valueBytes)
				c.requireWritten(c.IDs...)
				for _, id := range c.IDs {
					c.Eventually(convergeTime, "the size of the volume", func() bool { return c.Status(id).DiskBytes == largeVolume })
				}
			})
		})
	}
}

// putPatiently is putMany for a cluster that may refuse commands for a moment.
func (c *volumeCluster) putPatiently(keys, commands int) {
	c.T.Helper()
	for i := range commands {
		c.Eventually(convergeTime, fmt.Sprint("that command ", i, " is accepted"), func() bool { return c.put(c.AnyLeader(), i%keys) == nil })
	}
}

// The active file of the log is larger than all the rest of the volume.
func TestDirectoryOnAVolumeThatHasShrunkGoesOn(t *testing.T) {
	t.Parallel()
	for _, commands := range testenv.Size([]int{420, 1000}, []int{420, 1000, 1700, 2100}) {
		for _, free := range testenv.Size([]int64{512 << 10}, []int64{384 << 10, 512 << 10, 1 << 20, 2 << 20}) {
			for _, isMoved := range []bool{true, false} {
				t.Run(fmt.Sprintf("%d commands, %d free, moved %t", commands, free, isMoved), func(t *testing.T) {
					forEachKind(t, []string{inMemory, durable}, func(t *testing.T, kind string) {
						c := startOnVolumesOf(t, 1, largeVolume, tables(kind))
						c.putMany("a", 10, commands)
						if isMoved {
							c.cutPower("a")
						}
						used, _ := c.volumes["a"].Used()
						c.volumes["a"].SetCapacity(used + free)
						if isMoved {
							c.Start("a")
						}
						time.Sleep(10 * electionTimeout)
						c.putPatiently(keysFor(40), 2*keysFor(40))
						c.requireWritten("a")
					})
				})
			}
		}
	}
}

// While one snapshot is written, other users of the volume write more than the whole quota.
func TestWritesOutsideAQuotaFillNoDisk(t *testing.T) {
	t.Parallel()
	forEachKind(t, []string{inMemory}, func(t *testing.T, kind string) {
		const quota = 3 << 20
		c := startOnVolumesOf(t, 1, largeVolume, tables(kind))
		volume := c.volumes["a"]
		volume.SetQuota(quota)
		c.putPatiently(20, quota/valueBytes)
		var taken atomic.Int64
		volume.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, ".tmp") {
				volume.SetCapacity(largeVolume - taken.Add(quota))
			}
			return nil
		})
		c.putPatiently(20, quota/valueBytes)
		c.requireWritten("a")
	})
}

// startWitnessOnVolume starts a and b, and a witness w on a volume like theirs.
func startWitnessOnVolume(t *testing.T) *volumeCluster {
	c := startOnVolumes(t, 2, fixture.Options{Configure: func(c *raft.Config) { c.Witness = c.ID == "w" }})
	c.AddVoters("w")
	return c
}

// Scenario X5.
func TestWitnessOnASmallDiskKeepsRoomForADemotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWitnessOnVolume(t)
		c.putMany("a", 4, keysFor(300))
		c.cutPower("b")
		var err error
		for key := 0; err == nil; key++ {
			err = c.put("a", key%4)
		}
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.ErrorContains(t, err, "witness w is full")
		require.InDelta(t, 0.35, float64(c.Status("w").WitnessBytes)/volumeBytes, 0.2)

		c.cutPower("a", "w")
		c.Start("a", "w")
		require.NoError(t, c.Node(c.Leader()).EnsureMember(fixture.TimeoutContext(t), raft.Member{ID: "b", Role: raft.Learner}))
		c.putMany("a", 4, keysFor(100))
		c.requireWritten("a")
	})
}
