package driver

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// The power fails at every disk operation of a snapshot's life cycle, and bits of the snapshot are corrupted.

// powerCutScenario is a scenario of node b, whose disk loses power at some point.
type powerCutScenario struct {
	setUp func(*rig) // the state in which it begins
	run   func(*rig) // what it does; it may end early
	check func(*rig) // checks the state after the next start, and that the node recovers
}

// cutPowerAtEachOperation runs a scenario once for each operation of its disk and each way to lose unsynced data,
// and cuts the power at that operation.
func cutPowerAtEachOperation(t *testing.T, s powerCutScenario) {
	begin := func(t *testing.T) (*rig, *rigNode) {
		r := newRig(t, "a b c")
		r.inFiles()
		r.syncBytes = 60
		s.setUp(r)
		r.drain()
		return r, r.node("b")
	}
	r, b := begin(t)
	before := b.disk.Operations()
	s.run(r)
	operations := b.disk.Operations() - before
	require.Greater(t, operations, 5)
	seeds := uint64(6)
	if !testenv.Full() {
		seeds = 1
	}
	for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill, vfs.CrashTear, vfs.CrashScatter} {
		t.Run(mode.String(), func(t *testing.T) {
			for at := 1; at <= operations+1; at++ {
				for seed := range seeds {
					r, b := begin(t)
					b.disk.FailAfter(b.disk.Operations() + at)
					s.run(r)
					b.disk = b.disk.CrashClone(mode, seed)
					r.restart("b")
					r.drain()
					s.check(r)
					if t.Failed() {
						t.Fatalf("operation %d of %d, seed %d", at, operations, seed)
					}
					if mode == vfs.CrashLose || mode == vfs.CrashKeep || mode == vfs.CrashKill {
						break // nothing depends on the seed
					}
				}
			}
		})
	}
}

// sendToB delivers requests from a to b in order, as long as b runs.
func (r *rig) sendToB(requests ...proto.PeerRequest) {
	for _, request := range requests {
		if r.up("b") {
			r.ask("a", "b", request)
			r.drain()
		}
	}
}

// requireApplied requires that a state machine has just what the log says that it has.
func (r *rig) requireApplied(id proto.NodeID, terms string) {
	applied := r.node(id).driver.View().Applied
	require.Equal(r.t, r.core(id).Commit(), applied)
	want := string(stateAfter(proto.EntriesUpTo(r.log(terms), applied)))
	require.Equal(r.t, want, string(rigState(r.node(id).machine.commands)), "the state up to entry %d", applied)
}

// S11: the power fails while a snapshot is taken and the log is compacted. The next start finds the newest
// complete snapshot, removes the remains of others, and leaves foreign files alone.
//
// Scenario S11.
func TestTakingIsAtomic(t *testing.T) {
	t.Parallel()
	terms := strings.TrimSpace(strings.Repeat("1 ", 20))
	foreign := map[string]string{"notes.txt": "mine", "empty": "", "0000000000000014-0000000000000001.snap.crc": ""}
	const dir = "a.raft/snapshots/"
	cutPowerAtEachOperation(t, powerCutScenario{
		setUp: func(r *rig) {
			r.trailingEntries = 4
			r.startAt("b", nodeState{log: terms, term: 2, commit: 20, compacted: 5, snapshot: 10})
			r.crash("b")
			b := r.node("b")
			for name, content := range foreign {
				require.NoError(r.t, b.disk.Put(dir+name, []byte(content)))
			}
			require.NoError(r.t, b.disk.Put(dir+"0000000000000014-0000000000000001-00000000000000ff.tmp", []byte("half")))
			require.NoError(r.t, b.disk.Put(dir+"backup.tmp", nil))
			r.boot("b")
		},
		run: func(r *rig) {
			r.wantSnapshot("b", func(proto.Index, error) {})
			r.drain()
			r.sendToB(&proto.AppendEntries{Term: 2, PrevLogIndex: 20, PrevLogTerm: 1, Entries: entry(21, 2), LeaderCommit: 21})
		},
		check: func(r *rig) {
			b, log := r.node("b"), r.core("b").Log()
			newest := b.storedSnapshots()[0]
			require.Contains(r.t, []proto.EntryID{{Index: 10, Term: 1}, {Index: 20, Term: 1}}, newest)
			require.Equal(r.t, newest, r.core("b").Snapshot())
			require.Contains(r.t, []proto.EntryID{{Index: 5, Term: 1}, {Index: 16, Term: 1}}, log.Compacted())
			require.LessOrEqual(r.t, log.Compacted().Index, newest.Index)
			require.GreaterOrEqual(r.t, log.Last(), proto.Index(20))
			r.requireApplied("b", terms+" 2")
			files := b.disk.Files()
			for name, content := range foreign {
				require.Equal(r.t, content, string(files[dir+name]), name)
			}
			for name := range files {
				require.False(r.t, strings.HasSuffix(name, ".tmp"), name)
			}
			r.sendToB(&proto.AppendEntries{Term: 2, PrevLogIndex: 20, PrevLogTerm: 1, Entries: entry(21, 2), LeaderCommit: 21})
			require.Equal(r.t, proto.Index(21), r.takeSnapshot("b"), "the next one is taken as usual")
			r.drain()
			require.Equal(r.t, proto.EntryID{Index: 17, Term: 1}, loaded(b.storage).Compacted)
		},
	})
}

// boot starts the process of a node that was started before.
func (r *rig) boot(id proto.NodeID) {
	r.nodes[id].boot(true)
	r.drain()
}

// withTwoSnapshots returns a stopped node with snapshots of entries 10 and 20 and a log that is compacted up to an
// entry. It also returns the file name of the newest snapshot.
func withTwoSnapshots(t *testing.T, compacted proto.Index) (r *rig, b *rigNode, newest string) {
	terms := strings.TrimSpace(strings.Repeat("1 ", 22))
	r = newRig(t, "a b c")
	r.inFiles()
	r.trailingEntries = int(20 - compacted)
	r.startAt("b", nodeState{log: terms, term: 2, commit: 20, snapshot: 10})
	r.drain()
	require.Equal(t, proto.Index(20), r.takeSnapshot("b"))
	r.drain()
	b = r.node("b")
	require.Equal(t, []proto.EntryID{{Index: 20, Term: 1}, {Index: 10, Term: 1}}, b.storedSnapshots())
	require.Equal(t, compacted, loaded(b.storage).Compacted.Index)
	r.crash("b")
	for name := range b.disk.Files() {
		if strings.HasSuffix(name, ".snap") {
			newest = max(newest, name)
		}
	}
	return r, b, newest
}

// eachBit calls visit with each bit of a file, or with a fixed sample in a brief run.
func eachBit(size int, visit func(offset int64, bit byte)) {
	for offset := range size {
		for bit := range 8 {
			if testenv.Full() || (offset*8+bit)%testenv.Size(151, 37) == 0 {
				visit(int64(offset), 1<<bit)
			}
		}
	}
}

// S12: one bit of the newest snapshot is damaged. If the log continues the older snapshot, the node starts from
// that one, logs it, and reaches the same state.
//
// Scenario S12.
func TestOlderSnapshotAndLogCoverTheGap(t *testing.T) {
	t.Parallel()
	const version = 8 // the offset of the format's version, behind which everything may be different
	r, b, newest := withTwoSnapshots(t, 9)
	whole := b.disk
	eachBit(len(whole.Files()[newest]), func(offset int64, bit byte) {
		b.disk = whole.CrashClone(vfs.CrashKill, 0)
		require.NoError(t, b.disk.Corrupt(newest, offset, bit))
		if offset >= version && offset < version+4 && (offset < version+3 || bit > 1) { // version 0 never existed
			_, err := startOn(r, b.disk)
			require.Error(t, err)
			return
		}
		r.boot("b")
		require.Equal(t, proto.EntryID{Index: 10, Term: 1}, r.core("b").Snapshot())
		require.True(t, r.logged("b", "pass over snapshot"))
		r.requireApplied("b", strings.TrimSpace(strings.Repeat("1 ", 22)))
		require.Equal(t, proto.Index(20), r.core("b").Commit())
		require.Equal(t, []proto.EntryID{{Index: 10, Term: 1}}, b.storedSnapshots())
		require.Equal(t, proto.Index(20), r.takeSnapshot("b"), "one takes the place of the damaged one")
		require.Equal(t, []proto.EntryID{{Index: 20, Term: 1}, {Index: 10, Term: 1}}, b.storedSnapshots())
		r.crash("b")
		r.boot("b")
		require.Equal(t, proto.EntryID{Index: 20, Term: 1}, r.core("b").Snapshot())
		r.crash("b")
		b.logLines = nil
	})
}

// S12: an older snapshot suffices if the log continues right after it. One missing entry is a gap.
//
// Scenario S12.
func TestOneEntryIsAGap(t *testing.T) {
	for compacted, covered := range map[proto.Index]bool{10: true, 11: false} {
		r, b, newest := withTwoSnapshots(t, compacted)
		require.NoError(t, b.disk.Corrupt(newest, 100, 1))
		_, err := startOn(r, b.disk)
		var corrupt *proto.CorruptError
		require.Equal(t, !covered, errors.As(err, &corrupt), "the log is compacted up to entry %d: %v", compacted, err)
	}
}

// startOn makes a driver of what a disk holds, as a node does that starts.
func startOn(r *rig, disk *vfs.Memory) (*Driver, error) {
	s, err := openRigStorage(disk)
	if err != nil {
		return nil, err
	}
	defer func() { require.NoError(r.t, s.Abandon()) }()
	c, err := core.New(core.Settings{ID: "b", Fingerprint: r.fingerprint, HeartbeatInterval: heartbeatInterval, ElectionTimeout: electionTimeout},
		loaded(s), 1, 0)
	if err != nil {
		return nil, err
	}
	return RigStartDriver(r.t.Context(), c, store.SnapshotsOf(s), Settings{})
}

// A state machine gets its snapshot later if that cannot be opened for the moment.
func TestSnapshotIsRestoredOnceItCanBeOpened(t *testing.T) {
	r, b, _ := withTwoSnapshots(t, 20)
	b.boot(true)
	refuseToOpen(b.disk, ".snap", syscall.EMFILE)
	r.apply("b")
	require.True(t, r.up("b"))
	require.Contains(t, b.driver.Status(r.now, 0, nil).Reason, syscall.EMFILE.Error())
	require.Zero(t, b.machine.restores)
	refuseToOpen(b.disk, ".snap", nil)
	r.drain()
	require.Zero(t, b.machine.restores, "the driver pauses between attempts")
	require.Equal(t, r.now+state.ReopenAfter, b.driver.Deadline())
	r.now += state.ReopenAfter
	r.do("b")
	r.drain()
	require.Equal(t, 1, b.machine.restores)
	r.requireApplied("b", strings.TrimSpace(strings.Repeat("1 ", 22)))
	require.NotContains(t, b.driver.Status(r.now, 0, nil).Reason, "too many")
}

// A compacted log without any snapshot is refused, because the state machine would begin in the middle.
func TestNoSnapshotOfWhatIsCompacted(t *testing.T) {
	r, b, _ := withTwoSnapshots(t, 9)
	disk := b.disk.CrashClone(vfs.CrashKill, 0)
	for name := range disk.Files() {
		if strings.HasSuffix(name, ".snap") {
			require.NoError(t, disk.Remove(name))
		}
	}
	before := disk.Files()
	_, err := startOn(r, disk)
	require.ErrorContains(t, err, "raft: node b has no snapshot of entry 9, and its log starts after that entry: ")
	require.Equal(t, before, disk.Files())
}

// D17: the snapshot of a leader is corrupt. The leader detects that before it sends the first byte.
//
// Scenario D17.
func TestDamagedSnapshotIsNotSent(t *testing.T) {
	t.Parallel()
	terms := strings.TrimSpace(strings.Repeat("1 ", 20))
	eachBit(200, func(offset int64, bit byte) {
		r := newRig(t, "a b c")
		r.node("b").disk = vfs.NewMemory()
		r.startAt("b", nodeState{log: terms, term: 1, commit: 20, compacted: 20})
		r.drain()
		r.appoint("b")
		for name := range r.node("b").disk.Files() {
			if strings.HasSuffix(name, ".snap") {
				require.NoError(t, r.node("b").disk.Corrupt(name, offset, bit))
			}
		}
		r.inFlight = nil
		r.reject("b", "a", 20, 1, 1)
		r.drain()
		require.False(t, r.up("b"), "offset %d, bit %d", offset, bit)
		require.ErrorContains(t, r.node("b").failure, "raft: node b cannot read its snapshot of entry 20: ")
		require.Empty(t, takeSent[*proto.InstallSnapshot](r, "b", "a"))
	})
}

// A disk that fails while a snapshot is taken or received costs only that snapshot. The node keeps running and
// keeps its data.
func TestDiskThatFailsForASnapshotStopsNothing(t *testing.T) {
	terms := strings.TrimSpace(strings.Repeat("1 ", 20))
	faults := map[string]error{"full": vfs.ErrNoSpace, "broken": vfs.ErrIO}
	for name, fault := range faults {
		for _, kind := range []vfs.OpKind{vfs.OpCreate, vfs.OpWrite, vfs.OpSync, vfs.OpRename, vfs.OpSyncDir} {
			t.Run(fmt.Sprintf("%s %v", name, kind), func(t *testing.T) {
				r := newRig(t, "a b c")
				r.inFiles()
				r.startAt("b", nodeState{log: terms, term: 2, commit: 20})
				r.drain()
				b := r.node("b")
				b.disk.Inject(vfs.Nth(kind, 1, fault))
				var problem error
				r.wantSnapshot("b", func(_ proto.Index, err error) { problem = err })
				r.drain()
				require.ErrorIs(t, problem, fault)
				require.ErrorContains(t, problem, "raft: node b could not take a snapshot: ")
				require.Contains(t, r.reason("b"), "no snapshot could be taken: ")
				require.Empty(t, b.storedSnapshots())
				require.Equal(t, proto.Index(20), r.takeSnapshot("b"), "the next attempt")
				require.NotContains(t, r.reason("b"), "no snapshot could be taken")

				r.drain()
				longer := strings.TrimSpace(strings.Repeat("1 ", 30))
				snapshot := r.snapshotOf(2, r.log(longer))
				b.disk.Inject(vfs.Nth(kind, 1, fault))
				answer := r.ask("a", "b", snapshot)
				r.drain()
				require.True(t, answer.done)
				require.ErrorContains(t, answer.err, "raft: node b cannot store a snapshot: ")
				require.ErrorIs(t, answer.err, fault)
				require.Contains(t, r.reason("b"), "the snapshot that a sends cannot be stored: ")
				require.True(t, r.logged("b", "cannot store snapshot"))
				b.disk.Inject(nil)
				require.Equal(t, proto.Index(30), r.askSnapshot("a", "b", snapshot).Match)
				r.requireApplied("b", longer)
			})
		}
	}
}

// S1: a snapshot with another configuration replaces a log with an uncommitted one. Wherever the power fails, the
// configuration in force is that of the log on disk.
//
// Scenario S1.
func TestMembersAreInstalledWithTheSnapshot(t *testing.T) {
	t.Parallel()
	const terms = "1 1 1 2 2 2 2 2"
	members := func(ids ...proto.NodeID) []byte {
		var c proto.Configuration
		for _, id := range ids {
			c.Members = append(c.Members, proto.Member{ID: id, Address: string(id) + ".example:1", Role: proto.Voter})
		}
		return c.Encode()
	}
	uncommitted, installed := members("a", "b", "x"), members("a", "b", "c", "d")
	send := func(r *rig) {
		r.configuration = proto.ConfigurationEntry{Index: 7, Data: installed}
		for _, part := range splitSnapshot(r.snapshotOf(2, r.log(terms)), 70) {
			r.sendToB(part)
		}
	}
	cutPowerAtEachOperation(t, powerCutScenario{
		setUp: func(r *rig) {
			r.startAt("b", nodeState{log: "1 1 1 1", term: 1, commit: 3})
			r.sendToB(&proto.AppendEntries{Term: 1, PrevLogIndex: 4, PrevLogTerm: 1,
				Entries: proto.MakeEntries(proto.LogEntry{Term: 1, Index: 5, Kind: proto.EntryConfiguration, Data: uncommitted})})
			require.Equal(r.t, "a b x", r.membersOf("b"))
		},
		run: send,
		check: func(r *rig) {
			if r.core("b").Log().Compacted().Index == 0 {
				require.Equal(r.t, "a b x", r.membersOf("b"))
				require.Equal(r.t, proto.Index(5), r.core("b").Configuration().Index)
			} else {
				require.Equal(r.t, "a b c d", r.membersOf("b"))
				require.Equal(r.t, proto.Index(7), r.core("b").Configuration().Index)
				require.Len(r.t, configurationEntries(r.core("b")), 1)
			}
			send(r)
			require.Equal(r.t, "a b c d", r.membersOf("b"))
			r.restart("b")
			require.Equal(r.t, "a b c d", r.membersOf("b"))
		},
	})
}

// After a crash, a node that has forgotten its cluster would take the snapshot for that of another.
func TestSnapshotWaitsUntilTheClusterIsDurable(t *testing.T) {
	for name, enter := range map[string]func(*rig){
		"it joins": func(r *rig) { r.ask("a", "b", &proto.Heartbeat{Term: 2}) },
		"it founds": func(r *rig) {
			r.do("b", core.BlankEntryFound{Members: core.FirstMembers(r.founders())})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFounding(t, "a c")
			r.addJoiners("b")
			r.start("b")
			r.stall("b")
			enter(r)
			request := r.snapshotOf(2, r.log("1 2 2"))
			answer := r.ask("a", "b", request)
			r.drain()
			require.Empty(t, r.node("b").storedSnapshots())
			require.False(t, answer.done)

			r.resume("b")
			r.drain()
			require.Equal(t, &proto.SnapshotResponse{Term: 2, Incarnation: r.node("b").incarnation}, answer.response, "it asks for the chunk again")
			r.sendToB(request)
			require.Equal(t, []proto.EntryID{{Index: 3, Term: 2}}, r.node("b").storedSnapshots())
		})
	}
}
