package hosts_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func (*ledger) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	var l ledger
	err := json.NewDecoder(r).Decode(&l.state)
	return l.state.Index, err
}

// beginAnew leaves b with the last copy of group 1, which has begun anew on a, and has passed the index of that copy.
func (l *ledgers) beginAnew() {
	l.begin(1, "a")
	require.NoError(l.t, l.leading(1).AddVoter(l.context(), fixture.Member("b")))
	l.await(1, written, "b")
	l.put("a", 1, nil)
	l.unmount("a", "b")
	l.create("a", 1, "a")
	l.write(1, 50, []byte("new"))
}

// deposeA stops a with uncommitted entries where b and c have a command.
func (l *ledgers) deposeA() {
	l.begin(1, abc...)
	l.makeLeader(1, "a")
	l.propose(1, "all have this")
	l.network.Isolate("a")
	for range 10 {
		l.node("a", 1).ProposeAsync([]byte("in vain"), func(raft.Result, error) {})
	}
	time.Sleep(heartbeat)
	l.stop("a")
	l.network.Heal()
	l.makeLeader(1, "b")
	l.propose(1, "a lacks this")
	time.Sleep(electionTimeout)
}

var five = []raft.NodeID{"a", "b", "c", "d", "e"}

func wholeLogs(c *raft.HostConfig) {
	admitAll(c)
	c.SnapshotEntries, c.TrailingEntries = 0, 0
}

type summedLedger struct{ *ledger }

func (s summedLedger) Checksum() (uint64, error) {
	state, err := s.Snapshot()
	return uint64(crc32.ChecksumIEEE(state)), err
}

func withChecksums(c *raft.HostConfig) {
	open := c.Open
	c.Open = func(group raft.GroupID, isNew bool, config *raft.Config) (raft.StateMachine, error) {
		sm, err := open(group, isNew, config)
		return summedLedger{sm.(*ledger)}, err
	}
}

// deleteIfRemoved does what the guide says about a replica that has stopped with ErrRemoved.
func (l *ledgers) deleteIfRemoved(id raft.NodeID) {
	if l.has(id, 1) && errors.Is(l.node(id, 1).Err(), raft.ErrRemoved) {
		require.NoError(l.t, l.host(id).Delete(l.context(), 1))
	}
}

// Members send their checksums to a learner whose incarnation they await.
func TestRequestForNoIncarnationIsNoProof(t *testing.T) {
	t.Parallel()
	withLedgers(t, 2, withChecksums, func(t *testing.T, l *ledgers) {
		l.beginAnew()
		l.stop("b")
		require.NoError(t, l.leading(1).AddLearner(l.context(), fixture.Member("b")))
		l.start("b")
		for range 30 {
			l.propose(1, "new")
			time.Sleep(10 * electionTimeout)
		}
		require.Equal(t, written, l.of("b", 1).Seen())
	})
}

// A slot for the host would be the proof for its next replica.
func TestRefusedReplicaLeavesNoProof(t *testing.T) {
	t.Parallel()
	b := fixture.Member("b")
	for how, add := range map[string]func(*ledgers){
		"AddLearner":   func(l *ledgers) { require.ErrorContains(l.t, l.leading(1).AddLearner(l.context(), b), remedy) },
		"EnsureMember": func(l *ledgers) { require.ErrorContains(l.t, l.leading(1).EnsureMember(l.context(), b), remedy) },
		"Create":       func(l *ledgers) { l.create("b", 1, "a") },
		"before it runs": func(l *ledgers) {
			l.stop("b")
			require.NoError(l.t, l.leading(1).AddLearner(l.context(), b))
			l.start("b")
		},
	} {
		t.Run(how, func(t *testing.T) {
			withLedgers(t, 2, admitAll, func(t *testing.T, l *ledgers) {
				l.beginAnew()
				add(l)
				time.Sleep(convergeTime)
				l.unmount("b")
				time.Sleep(convergeTime)
				require.Equal(t, written, l.of("b", 1).Seen())
			})
		})
	}
}

// The deletion of a replica gives up no state that its group has not reached.
func TestShorterGroupDiscardsNoStateOfADeletedReplica(t *testing.T) {
	t.Parallel()
	withLedgers(t, 2, nil, func(t *testing.T, l *ledgers) {
		l.begin(1, "b")
		l.remove("b", 1)
		l.create("a", 1, "a")
		require.Error(t, l.leading(1).AddVoter(l.context(), fixture.Member("b")))
		require.ErrorIs(t, l.node("b", 1).Err(), raft.ErrOtherDisk)
		require.Equal(t, written, l.of("b", 1).Seen())
	})
}

func TestRecoveryOfAGroupThatHasBegunAnewDiscardsNoState(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, admitAll, func(t *testing.T, l *ledgers) {
		l.beginAnew()
		require.NoError(t, l.leading(1).AddVoter(l.context(), fixture.Member("c")))
		l.stop("a", "c")
		require.NoError(t, l.recoverHost("a", l.describe("a")))
		l.start("a")
		l.requireRefuses("b", written)
	})
}

func TestRestoreOfAGroupThatHasBegunAnewDiscardsNoState(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	withLedgers(t, 2, admitAll, func(t *testing.T, l *ledgers) {
		l.beginAnew()
		backups, err := l.host("a").Backup(l.context(), dir)
		require.NoError(t, err)
		l.stop("a")
		l.machines["a"].disk = vfs.NewMemory()
		l.put("a", 1, nil)
		require.NoError(t, restoreOn(t.Context(), l.machines["a"].disk, backups))
		l.start("a")
		l.requireRefuses("b", written)
	})
}

// c has an older copy of its directory, and the only copy of the last write in its database.
func TestPlanGivesUpNoStateThatIsNewerThanItsLog(t *testing.T) {
	t.Parallel()
	withLedgers(t, 5, wholeLogs, func(t *testing.T, l *ledgers) {
		l.begin(1, five...)
		l.makeLeader(1, "b")
		l.stop("c")
		older := l.machines["c"].disk.CrashClone(vfs.CrashLose, 0)
		l.start("c")
		l.propose(1, "a has this")
		time.Sleep(electionTimeout)
		l.stop("a")
		l.propose(1, "a lacks this")
		time.Sleep(electionTimeout)
		newer := l.of("c", 1).Seen()
		require.Contains(t, newer, "a lacks this")
		l.stop("b", "c", "d", "e")
		l.machines["c"].disk = older
		survivors := l.describe("a", "c")
		require.NoError(t, l.recoverHost("a", survivors))
		require.NoError(t, l.recoverHost("c", survivors))
		l.start("a", "c")
		l.requireRefuses("c", newer)
	})
}

func TestRecoveryJumpsBeyondARestoreThatItHasMissed(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, wholeLogs, func(t *testing.T, l *ledgers) {
		l.begin(1, abc...)
		l.makeLeader(1, "a")
		time.Sleep(electionTimeout)
		l.stop("c")
		var backup bytes.Buffer
		state, _ := l.of("a", 1).Snapshot()
		index, _ := l.of("a", 1).AppliedIndex()
		require.NoError(t, raft.WriteBackup(&backup, raft.EntryID{Index: index, Term: 1}, bytes.NewReader(state)))
		_, err := l.leading(1).Restore(l.context(), &backup)
		require.NoError(t, err)
		seen, err := l.leading(1).Propose(l.context(), []byte("seen by the reader"))
		require.NoError(t, err)
		l.stop("a", "b")
		require.NoError(t, l.recoverHost("c", l.describe("c")))
		l.start("c")
		reader := fixture.StartReader(t, l.leading(1), seen.Index+1)
		next, err := l.leading(1).Propose(l.context(), []byte("new"))
		require.NoError(t, err)
		time.Sleep(convergeTime)
		require.Greater(t, next.Index, seen.Index)
		_, err = reader.Result()
		require.ErrorIs(t, err, raft.ErrCompacted)
	})
}

// The survivor has lost its database since its last start, which no plan can see.
func TestPlanKeepsAReplicaWhoseStateCouldNotContinueTheSurvivor(t *testing.T) {
	t.Parallel()
	withLedgers(t, 5, admitAll, func(t *testing.T, l *ledgers) {
		l.begin(1, five...)
		l.stop("c")
		time.Sleep(convergeTime)
		for range 20 {
			l.propose(1, "more")
			time.Sleep(electionTimeout)
		}
		l.stop("a", "b", "d", "e")
		l.put("a", 1, nil)
		survivors := l.describe("a", "c")
		require.NoError(t, l.recoverHost("a", survivors))
		require.NoError(t, l.recoverHost("c", survivors))
		require.NoError(t, l.recoverHost("c", l.describe("c")))
		l.start("c")
		l.requireGoesOn("c")
	})
}

// The leader of the first group has missed b, and the group then begins anew.
func TestProofOfOneGroupServesNoOther(t *testing.T) {
	t.Parallel()
	withLedgers(t, 2, nil, func(t *testing.T, l *ledgers) {
		l.begin(1, "a")
		require.NoError(t, l.leading(1).AddVoter(l.context(), fixture.Member("b")))
		l.await(1, written, "b")
		l.unmount("b")
		time.Sleep(convergeTime)
		l.put("a", 1, nil)
		l.unmount("a")
		l.create("a", 1, "a")
		l.write(1, 50, []byte("new"))
		require.ErrorContains(t, l.leading(1).AddVoter(l.context(), fixture.Member("b")), remedy)
		time.Sleep(convergeTime)
		require.Equal(t, written, l.of("b", 1).Seen())
	})
}

// The survivor has uncommitted entries where c has a command, and the last leader has missed c.
func TestProofOfALostReplicaEndsAtARecovery(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, nil, func(t *testing.T, l *ledgers) {
		l.deposeA()
		newer := l.of("c", 1).Seen()
		l.unmount("c")
		time.Sleep(convergeTime)
		l.stop("b", "c")
		survivors := l.describe("a", "c")
		require.NoError(t, l.recoverHost("a", survivors))
		require.NoError(t, l.recoverHost("c", survivors))
		l.start("a", "c")
		require.ErrorContains(t, l.leading(1).AddVoter(l.context(), fixture.Member("c")), remedy)
		time.Sleep(convergeTime)
		require.Equal(t, newer, l.of("c", 1).Seen())
	})
}

func TestPlanGivesAStateUpToNoRestoredGroup(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	withLedgers(t, 5, admitAll, func(t *testing.T, l *ledgers) {
		l.begin(1, five...)
		l.makeLeader(1, "a")
		backups, err := l.host("a").Backup(l.context(), dir)
		require.NoError(t, err)
		l.propose(1, "after the backup")
		time.Sleep(convergeTime)
		l.stop("c")
		l.propose(1, "a is the survivor")
		newer := l.of("c", 1).Seen()
		l.stop("a", "b", "d", "e")
		survivors := l.describe("a", "c")
		require.NoError(t, l.recoverHost("a", survivors))
		require.NoError(t, l.recoverHost("c", survivors))
		l.machines["a"].disk = vfs.NewMemory() // the survivor is lost too
		l.put("a", 1, nil)
		require.NoError(t, restoreOn(t.Context(), l.machines["a"].disk, backups))
		l.start("a", "c")
		require.ErrorContains(t, l.leading(1).AddVoter(l.context(), fixture.Member("c")), remedy)
		time.Sleep(convergeTime)
		l.deleteIfRemoved("c")
		require.ErrorContains(t, l.leading(1).AddVoter(l.context(), fixture.Member("c")), remedy)
		require.Equal(t, newer, l.of("c", 1).Seen())
	})
}

func TestRemovedReplicaIsAddedAgainAfterDamagedRecords(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, repairs, func(t *testing.T, l *ledgers) {
		l.begin(2, abc...)
		l.begin(1, abc...)
		l.makeLeader(1, "a")
		require.NoError(t, l.leading(1).RemoveMember(l.context(), "c"))
		time.Sleep(convergeTime)
		l.stop("c")
		l.flip("c", ".wal", "btch")
		l.start("c")
		time.Sleep(convergeTime)
		require.NoError(t, l.leading(1).AddVoter(l.context(), fixture.Member("c")))
		l.requireGoesOn(abc...)
	})
}

// b runs without its directory, and asks its leader to admit it. That is replaced by a cluster that never had b.
func TestReplicaBesideAnUnprovenStateIsNeverRemoved(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"restored", "begun anew", "restored, and b restarts"} {
		dir := testenv.TempDir(t)
		t.Run(how, func(t *testing.T) {
			withLedgers(t, 2, admitAll, func(t *testing.T, l *ledgers) {
				l.begin(1, "a", "b")
				l.makeLeader(1, "a")
				backups, err := l.host("a").Backup(l.context(), dir)
				require.NoError(t, err)
				l.requireGoesOn("a", "b")
				newer := l.of("b", 1).Seen()
				l.unmount("b")
				time.Sleep(convergeTime)
				l.stop("a")
				l.machines["a"].disk = vfs.NewMemory()
				l.put("a", 1, nil)
				if how == "restored, and b restarts" {
					l.stop("b")
					l.start("b")
				}
				if how != "begun anew" {
					require.NoError(t, restoreOn(t.Context(), l.machines["a"].disk, backups))
					l.start("a")
				} else {
					l.start("a")
					l.create("a", 1, "a")
					l.write(1, 50, []byte("new"))
				}
				time.Sleep(3 * convergeTime)
				l.deleteIfRemoved("b")
				require.ErrorContains(t, l.leading(1).AddVoter(l.context(), fixture.Member("b")), remedy)
				require.Equal(t, newer, l.of("b", 1).Seen())
			})
		})
	}
}

// The plan gives the state of c up to the recovery of a. That is lost, and d is recovered, a deposed leader with entries in vain.
func TestPlanGivesAStateUpToNoOtherSurvivor(t *testing.T) {
	t.Parallel()
	withLedgers(t, 5, wholeLogs, func(t *testing.T, l *ledgers) {
		l.begin(1, five...)
		l.makeLeader(1, "d")
		l.propose(1, "all have this")
		l.network.Isolate("d")
		for range 10 {
			l.node("d", 1).ProposeAsync([]byte("in vain"), func(raft.Result, error) {})
		}
		time.Sleep(heartbeat)
		l.stop("d")
		l.network.Heal()
		l.makeLeader(1, "a")
		l.propose(1, "d lacks this")
		time.Sleep(electionTimeout)
		l.stop("c")
		l.propose(1, "a is the survivor")
		newer := l.of("c", 1).Seen()
		require.Contains(t, newer, "d lacks this")
		l.stop("a", "b", "e")
		survivors := l.describe("a", "c")
		require.NoError(t, l.recoverHost("a", survivors))
		require.NoError(t, l.recoverHost("c", survivors))
		survivors = l.describe("c", "d") // a is lost too, and d is found
		require.NoError(t, l.recoverHost("c", survivors))
		require.NoError(t, l.recoverHost("d", survivors))
		l.start("c", "d")
		require.ErrorContains(t, l.leading(1).AddVoter(l.context(), fixture.Member("c")), remedy)
		time.Sleep(convergeTime)
		require.Equal(t, newer, l.of("c", 1).Seen())
	})
}

// a has entries in vain, and is recovered alone. Then c is found, with an acknowledged write that a lacks.
func TestLaterPlanKeepsALogOfALaterTerm(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, wholeLogs, func(t *testing.T, l *ledgers) {
		l.deposeA()
		l.stop("b", "c")
		require.NoError(t, l.recoverHost("a", l.describe("a")))
		plan, err := raft.PlanRecovery(l.describe("a", "c")...)
		require.NoError(t, err)
		require.Empty(t, plan.Groups[0].Discards)
		require.NotEmpty(t, plan.Groups[0].Warning)
	})
}

// The first AddVoter ends while c opens its database. A restart makes c forget which group has asked.
func TestAdditionAfterAPlanCanBeRepeated(t *testing.T) {
	t.Parallel()
	for how, want := range map[string]error{"running": raft.ErrRemoved, "restarted": raft.ErrOtherDisk} {
		t.Run(how, func(t *testing.T) {
			withLedgers(t, 5, wholeLogs, func(t *testing.T, l *ledgers) {
				l.begin(1, five...)
				l.makeLeader(1, "a")
				time.Sleep(convergeTime)
				l.stop("c")
				l.propose(1, "a is the survivor")
				l.stop("a", "b", "d", "e")
				survivors := l.describe("a", "c")
				require.NoError(t, l.recoverHost("a", survivors))
				require.NoError(t, l.recoverHost("c", survivors))
				l.start("a", "c")
				leader := l.leading(1)
				l.setOnOpen(func(raft.NodeID, bool, *raft.Config) error { time.Sleep(electionTimeout); return nil })
				ctx, cancel := context.WithTimeout(t.Context(), electionTimeout/2)
				defer cancel()
				require.Error(t, leader.AddVoter(ctx, fixture.Member("c")))
				l.setOnOpen(nil)
				if time.Sleep(electionTimeout); how == "restarted" {
					l.stop("c")
					l.start("c")
				}
				time.Sleep(5 * convergeTime)
				require.ErrorIs(t, l.node("c", 1).Err(), want)
				require.NoError(t, leader.AddVoter(l.context(), fixture.Member("c")))
				l.await(1, l.of("a", 1).Seen(), "c")
			})
		})
	}
}

// b joins with an empty database and stops before it has discarded that. Then its right database is back. Version 0.4.0 leaves the
// same behind without that change, because it joins any group beside any state.
func TestJoiningIsNoProofForAnotherState(t *testing.T) {
	t.Parallel()
	for name, label := range map[string][]byte{
		"own label":      nil,
		"label of 0.4.0": append([]byte("\x9a\x01\x01\xc3\xc2\x90\x00\x00\xc3\x00\xc4\x10"), make([]byte, 16)...),
	} {
		t.Run(name, func(t *testing.T) {
			withLedgers(t, 2, nil, func(t *testing.T, l *ledgers) {
				l.beginAnew()
				last, want := l.of("b", 1), l.of("a", 1).Seen()
				l.stop("b")
				l.put("b", 1, nil)
				l.setOnOpen(func(_ raft.NodeID, isNew bool, _ *raft.Config) error {
					if isNew {
						return errors.New("not now")
					}
					return nil
				})
				require.NoError(t, l.leading(1).AddLearner(l.context(), fixture.Member("b")))
				l.start("b")
				l.eventually("b has joined", func() bool { return l.has("b", 1) && l.node("b", 1).Err() != nil })
				l.stop("b")
				l.setOnOpen(nil)
				log, err := wal.OpenShared(l.machines["b"].disk, "host", wal.Options{})
				require.NoError(t, err)
				changes := []wal.Change{{Key: 1, Label: label}}
				require.NoError(t, errors.Join(log.Append(changes), changes[0].Err, log.Close()))

				l.put("b", 1, last)
				for range 2 {
					l.start("b")
					time.Sleep(convergeTime)
					require.Equal(t, written, l.of("b", 1).Seen())
					require.Contains(t, l.overview("b").Groups[0].Reason, remedy)
					l.stop("b")
				}
				l.put("b", 1, nil) // as the error says
				l.start("b")
				l.await(1, want, "b")
			})
		})
	}
}
