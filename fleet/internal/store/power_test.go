package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// atEachPowerLoss runs work, which reports its progress. check then gets the store as a power loss has left it, before
// each change of the disk and after each report. The default run takes only one in stride of those changes.
func atEachPowerLoss(t *testing.T, stride int64, work func(s fixture, reach func(progress int)), check func(s fixture, progress int)) {
	type loss struct {
		disk     *vfs.MemFS
		progress int
	}
	var mu sync.Mutex // guards these
	var losses []loss
	var progress int
	var steps atomic.Int64
	disk, random := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 1))
	reach := func(reached int) {
		mu.Lock()
		defer mu.Unlock()
		progress = max(progress, reached)
		for _, kept := range sized([]int{50 * (len(losses) % 3)}, []int{0, 50, 100}) {
			losses = append(losses, loss{disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: random}), progress})
		}
	}
	watched := withHook(disk, func(op errorfs.Op) error {
		if changes(op) && steps.Add(1)%sized(stride, 1) == 0 {
			reach(0)
		}
		return nil
	})
	t.Run("create", func(t *testing.T) { openOn(t, watched) })
	t.Run("work", func(t *testing.T) { work(openOn(t, watched), reach) }) // a restart begins a new manifest
	for i, l := range losses {
		t.Run(fmt.Sprint("loss", i), func(t *testing.T) {
			s := openOn(t, l.disk)
			check(s, l.progress)
			require.False(t, s.IsDamaged())
		})
	}
}

func TestPowerLossKeepsWhatSyncHasPromised(t *testing.T) {
	t.Parallel()
	states := map[raft.Index][]byte{}
	atEachPowerLoss(t, 2, func(s fixture, reach func(int)) {
		m, r := s.shard(1), rand.New(rand.NewPCG(1, 1))
		states[0] = m.snapshot()
		for step := range 40 {
			m.apply(randomCommand(r, step))
			states[m.Header().Applied] = m.snapshot()
			if step%10 == 5 {
				reach(int(s.shard(1).sync())) // also for a replica that has been opened again
			} else if step%10 == 9 {
				reach(int(m.sync()))
			}
		}
	}, func(s fixture, synced int) {
		m := s.shard(1)
		require.GreaterOrEqual(s.t, int(m.Header().Applied), synced)
		require.Equal(s.t, states[m.Header().Applied], m.snapshot())
	})
}

// flushing syncs another shard before each read, which makes a part of a restore durable.
type flushing struct {
	*bytes.Reader
	other shard
}

func (f flushing) Read(p []byte) (int, error) {
	f.other.run("")
	f.other.sync()
	return f.Reader.Read(p)
}

func TestPowerLossInARestoreLeavesAWholeOrAMarkedState(t *testing.T) {
	t.Parallel()
	source, partial := newStore(t).shard(1), 0
	source.run(largeScript)
	snapshot := source.snapshot()
	atEachPowerLoss(t, 11, func(s fixture, reach func(int)) {
		m := s.shard(1)
		m.run("set:old:state")
		m.run("")
		m.sync()
		reach(1)
		require.NoError(s.t, m.RestoreFrom(t.Context(), flushing{bytes.NewReader(snapshot), s.shard(2)}))
		m.sync()
		reach(2)
	}, func(s fixture, progress int) {
		switch m := s.shard(1); {
		case progress < 2 && m.Header().Applied == raft.PartialState:
			partial++
			require.NoError(s.t, m.restore(snapshot))
			fallthrough
		case progress == 2, m.Header().Applied == 1:
			require.True(s.t, bytes.Equal(snapshot, m.snapshot()))
		case progress == 1:
			require.Equal(s.t, "old=state ", m.query("scan"))
		}
	})
	require.NotZero(t, partial)
}

func TestPowerLossInALoadIsMadeUpByTheLog(t *testing.T) {
	t.Parallel()
	source := newStore(t).shard(1)
	source.run(largeScript)
	log := loadsOf(t, 1, source.snapshot())
	var want []byte
	atEachPowerLoss(t, 11, func(s fixture, reach func(int)) {
		m := s.shard(1)
		for _, c := range log {
			m.apply(c)
			reach(int(m.sync()))
		}
		want = m.snapshot()
	}, func(s fixture, synced int) {
		m := s.shard(1)
		require.GreaterOrEqual(s.t, int(m.Header().Applied), synced)
		require.Equal(s.t, int(m.Header().Applied) == len(log), m.Header().IsInUse)
		for _, c := range log[m.Header().Applied:] {
			m.apply(c)
		}
		require.True(s.t, bytes.Equal(want, m.snapshot()))
	})
}

func TestPowerLossInADeletionLeavesTheReplicaOrNothing(t *testing.T) {
	t.Parallel()
	const stored, logDeleted = 1, 2
	atEachPowerLoss(t, 1, func(s fixture, reach func(int)) {
		for group := range raft.GroupID(2) {
			s.shard(group + 1).run("set:a:b emit")
			s.shard(group + 1).sync()
		}
		reach(stored)
		require.NoError(s.t, s.Delete(1, func() error { reach(logDeleted); return nil }))
		reach(logDeleted)
	}, func(s fixture, progress int) {
		switch progress {
		case stored:
			require.NoError(s.t, s.Tend(holding(1)))
			m := s.shard(1)
			require.NoError(s.t, s.Tend(holding()), "the opening has removed the mark")
			require.Equal(s.t, "a=b ", m.query("scan"))
		case logDeleted:
			require.NoError(s.t, s.Tend(holding()))
			require.NoError(s.t, scan(s.newest(), nil, makeKey(2, 0, nil), func(key, _ []byte) error { return fmt.Errorf("%q is left", key) }))
		default:
			return
		}
		require.Equal(s.t, "a=b ", s.shard(2).query("scan"), "a state without a log and a mark may be the last copy")
	})
}

func TestPowerLossBringsNoDiscardedStateBack(t *testing.T) {
	t.Parallel()
	atEachPowerLoss(t, 3, func(s fixture, reach func(int)) {
		s.shard(1).run("set:a:b")
		s.shard(1).sync()
		_, err := s.OpenMachine(1, true)
		require.NoError(s.t, err)
		reach(1)
	}, func(s fixture, progress int) {
		if m := s.shard(1); progress == 1 {
			require.Zero(s.t, *m.Header())
			require.Empty(s.t, m.query("scan"))
		}
	})
}

func TestNoReplicaOpensDuringItsDeletion(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	s.shard(1).run("set:a:b")
	require.ErrorIs(t, s.Delete(1, func() error {
		_, err := s.OpenMachine(1, false)
		return err
	}), raft.ErrChangeInProgress)
	require.Equal(t, "a=b ", s.shard(1).query("scan"), "a deletion that has failed keeps the state")
}
