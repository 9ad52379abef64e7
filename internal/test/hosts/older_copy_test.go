package hosts_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
)

// rollBack has c acknowledge a command in each of the groups 1 and 2, and stops it on a disk that lacks both. Only a has
// the one of group 2. That host is down, and so is b. d leads group 1.
func (f *fleet) rollBack() {
	f.t.Helper()
	f.found(2)
	for _, id := range []raft.NodeID{"d", "e"} {
		require.NoError(f.t, f.leading(1).AddVoter(f.context(), fixture.Member(id)))
	}
	f.makeLeader(1, "d")
	require.NoError(f.t, f.leading(1).RemoveMember(f.context(), "a"))
	require.NoError(f.t, f.leading(1).RemoveMember(f.context(), "b"))
	f.makeLeader(2, "a")
	time.Sleep(electionTimeout)
	f.crash("b")
	older := f.machines["c"].disk.CrashClone(vfs.CrashLose, 0)
	f.propose(1, "second")
	f.propose(2, "second")
	f.awaitEqual(1, "c", "d", "e")
	time.Sleep(heartbeat)
	f.crash("a", "c")
	f.machines["c"].disk = older
}

func (f *fleet) awaitOutdated(id raft.NodeID, group raft.GroupID) {
	f.t.Helper()
	f.eventually("the replica has stopped", func() bool { return f.has(id, group) && f.node(id, group).Err() != nil })
	<-f.node(id, group).Done()
	require.ErrorIs(f.t, f.node(id, group).Err(), raft.ErrOtherDisk)
	require.ErrorContains(f.t, f.node(id, group).Err(), "older copy")
}

// requireNothingLost starts b and then a. Group 2 must wait for a.
func (f *fleet) requireNothingLost() {
	f.t.Helper()
	f.start("b")
	time.Sleep(convergeTime / 2)
	require.Empty(f.t, f.leaderNow(2))
	f.start("a")
	require.Equal(f.t, []string{"first", "second"}, f.awaitEqual(2, "a", "b"))
}

// A replica that has not run has recorded nothing itself, and after the crash no leader is left that would notice.
func TestOlderCopyIsRememberedForReplicasThatDidNotRun(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, options{}, func(_ *testing.T, f *fleet) {
		f.rollBack()
		f.options.open = func(id raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			if id == "c" && group == 2 {
				return nil, errors.New("its database is locked")
			}
			return r, nil
		}
		f.start("c")
		f.awaitOutdated("c", 1)
		f.crash("c", "d", "e")
		f.options.open = nil
		f.start("c")
		f.requireNothingLost()
	})
}

// stopOnOlderCopy starts c from a copy that lacks a command of group 1, and stops it once it has given up group 2.
func (s *site) stopOnOlderCopy() {
	s.t.Helper()
	older := filepath.Join(s.root, "older")
	s.stop("c")
	require.NoError(s.t, os.CopyFS(older, os.DirFS(s.hostDir("c"))))
	s.start("c")
	s.propose(1, "second")
	s.awaitEqual(1, abc...)
	s.stop("c")
	require.NoError(s.t, os.RemoveAll(s.hostDir("c")))
	require.NoError(s.t, os.Rename(older, s.hostDir("c")))
	s.start("c")
	s.awaitOutdated("c", 2)
	s.stop("c")
}

func TestRecoveryMakesAReplicaOfAnOlderCopyRunAgain(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		s.start(abc...)
		s.found(1)
		s.makeLeader(1, "a")
		s.create("c", 2, "c")
		s.propose(2, "only here")
		s.stopOnOlderCopy()

		found, err := raft.VerifyDataDir(s.groupPath("c", 2))
		require.NoError(t, err)
		require.True(t, found.OlderCopy)
		_, err = raft.RecoverCluster(s.groupPath("c", 2), fixture.Member("c"))
		require.NoError(t, err)
		s.start("c")
		require.Equal(t, []string{"only here"}, s.awaitEqual(2, "c"))
		s.awaitOutdated("c", 1)
	})
}

func TestHeartbeatsThatProveNothingStopNoReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(2)
		f.makeLeader(1, "a")
		sent := f.archiveRequestsTo("c")
		f.propose(1, "second")
		time.Sleep(2 * heartbeat)
		var genuine raft.Heartbeat
		for _, request := range sent.all() {
			if beat, ok := request.(*raft.Heartbeat); ok && beat.Group == 1 {
				genuine = *beat
			}
		}
		require.NoError(t, f.node("c", 1).Stop(f.context()))
		genuine.Match += 100
		for _, change := range []func(*raft.Heartbeat){
			func(r *raft.Heartbeat) { r.Term-- },
			func(r *raft.Heartbeat) { r.Disk += 2 },
			func(r *raft.Heartbeat) { r.Disk = 0 },
			func(r *raft.Heartbeat) { r.Fingerprint[0]++ },
			func(r *raft.Heartbeat) { r.To = "b" },
			func(r *raft.Heartbeat) { r.Group = 3 },
		} {
			beat := genuine
			change(&beat)
			require.Error(t, f.deliver("c", &beat))
		}
		f.makeLeader(2, "c")

		require.Error(t, f.deliver("c", &genuine))
		f.awaitOutdated("c", 2)
	})
}

// firstIsDurable gives group 1 state machines that outlast the directories of their hosts.
func firstIsDurable() options {
	kept := map[raft.NodeID]*ledger{"a": {}, "b": {}, "c": {}, "d": {}, "e": {}}
	return options{open: func(id raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		if group == 1 {
			return kept[id], nil
		}
		return r, nil
	}}
}

// The copy was made while the durable replica waited to be added.
func TestStateAheadOfAnEmptyLogShowsAnOlderCopy(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, firstIsDurable(), func(t *testing.T, f *fleet) {
		f.createOnAll(2, abc...)
		f.propose(2, "first")
		f.awaitEqual(2, abc...)
		f.makeLeader(2, "a")
		f.create("d", 1, "d")
		f.create("c", 1)
		time.Sleep(electionTimeout)
		f.crash("b")
		older := f.machines["c"].disk.CrashClone(vfs.CrashLose, 0)
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("c")))
		f.propose(1, "second")
		f.propose(2, "second")
		time.Sleep(electionTimeout)
		f.crash("a", "c", "d")
		f.machines["c"].disk = older
		f.start("c")
		f.requireNothingLost()
	})
}

// A new replica has acknowledged nothing, so a state that Open has failed to discard says nothing about the log.
func TestStateAheadOfANewReplicaStopsNoOther(t *testing.T) {
	t.Parallel()
	keeps := func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		if group == 2 {
			return foreignLedger(), nil
		}
		return r, nil
	}
	inBubble(t, 3, options{open: keeps}, func(t *testing.T, f *fleet) {
		f.found(1)
		time.Sleep(convergeTime)
		_, err := f.host("c").Create(f.context(), 2, peers("c"))
		require.ErrorContains(t, err, "has applied entry 3")
		f.makeLeader(1, "c")
		f.crash("c")
		f.start("c")
		f.makeLeader(1, "c")
	})
}
