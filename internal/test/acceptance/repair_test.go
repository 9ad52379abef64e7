package raft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// repairing returns options with data directories and Repair.
func repairing(t *testing.T, more ...func(*raft.Config)) clusterOptions {
	options := directories(t)
	options.configure = func(config *raft.Config) {
		config.Repair, config.ScrubInterval = true, 5*time.Second
		config.Admit = admitAll
		for _, configure := range more {
			configure(config)
		}
	}
	return options
}

// newestFile returns the last of a node's files that match a pattern.
func (c *cluster) newestFile(id raft.NodeID, pattern string) string {
	dir := c.replicaDir(id)
	if filepath.Ext(pattern) == ".wal" {
		dir = c.config(id).DataDir
	}
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(c.t, err)
	require.NotEmpty(c.t, names, pattern)
	return names[len(names)-1]
}

// flipAt changes a byte in place.
func flipAt(t testing.TB, name string, offset int) {
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	require.NoError(t, err)
	b := []byte{0}
	_, err = file.ReadAt(b, int64(offset))
	require.NoError(t, err)
	_, err = file.WriteAt([]byte{b[0] ^ 0x10}, int64(offset))
	require.NoError(t, errors.Join(err, file.Close()))
}

// corrupt damages a command in the newest of a node's files that match a pattern.
func (c *cluster) corrupt(id raft.NodeID, pattern, command string) {
	name := c.newestFile(id, pattern)
	content, err := os.ReadFile(name)
	require.NoError(c.t, err)
	flipAt(c.t, name, bytes.Index(content, []byte(command)))
}

// corruptLastWrite kills a node of a filled cluster, and damages the write that ends its log.
func (c *cluster) corruptLastWrite(id raft.NodeID) {
	name := c.newestFile(id, logFiles)
	unclosed, err := os.ReadFile(name)
	require.NoError(c.t, err)
	c.kill(id)
	require.NoError(c.t, os.WriteFile(name, unclosed, 0o600))
	c.corrupt(id, logFiles, "command 29")
}

// awaitRepair waits until nodes are back from a repair, and requires that nothing is lost or applied twice.
func (c *cluster) awaitRepair(had []string, ids ...raft.NodeID) {
	c.t.Helper()
	lastMoved := "begun"
	if isHosted() {
		lastMoved = "REASON" // the log stays in the host's files
	}
	for _, id := range ids {
		dir := c.replicaDir(id)
		c.eventually(3*time.Minute, "the repair of "+string(id), func() bool {
			if _, err := os.Stat(dir + "/damaged/" + lastMoved); err != nil {
				return false
			}
			tickets, _ := filepath.Glob(dir + "/repair*")
			return len(tickets) == 0
		})
	}
	c.propose(c.leader(), "afterwards")
	c.awaitApplied(append(had, "afterwards")...)
}

// requireStartFails starts a damaged node, which must fail without changing a file.
func (c *cluster) requireStartFails(id raft.NodeID, because string) {
	c.t.Helper()
	dir := c.replicaDir(id) // a host goes on to write to its log
	if isHosted() {
		require.NoError(c.t, os.MkdirAll(dir, 0o700))
	}
	before := readFiles(c.t, dir)
	_, err := c.failStart(id)
	require.ErrorAs(c.t, err, new(*raft.CorruptError))
	require.ErrorContains(c.t, err, because)
	after := readFiles(c.t, dir)
	if isHosted() { // only a repair locks the directory of a replica
		delete(before, filepath.Join(dir, "LOCK"))
		delete(after, filepath.Join(dir, "LOCK"))
	}
	require.Equal(c.t, before, after)
}

const logFiles, snapshotFiles = "*.wal", "snapshots/*.snap"

// Scenario D30.
func TestDamageIsRepaired(t *testing.T) {
	t.Parallel()
	places := sample(map[string]raft.NodeID{"on the leader": "a", "on a follower": "b", "at the start": "c"}, "on the leader", "at the start")
	for name, damage := range exceptOnHosts(sample(map[string]func(c *cluster, id raft.NodeID){
		"an entry":                  func(c *cluster, id raft.NodeID) { c.corrupt(id, logFiles, "command 25") },
		"the header of the log":     func(c *cluster, id raft.NodeID) { flipAt(c.t, c.newestFile(id, logFiles), 30) },
		"the version of the log":    func(c *cluster, id raft.NodeID) { flipAt(c.t, c.newestFile(id, logFiles), 10) },
		"a lost log":                func(c *cluster, id raft.NodeID) { require.NoError(c.t, os.Remove(c.newestFile(id, logFiles))) },
		"a snapshot":                func(c *cluster, id raft.NodeID) { c.corrupt(id, snapshotFiles, "command 5") },
		"the version of a snapshot": func(c *cluster, id raft.NodeID) { flipAt(c.t, c.newestFile(id, snapshotFiles), 10) },
		"a lost snapshot":           func(c *cluster, id raft.NodeID) { require.NoError(c.t, os.Remove(c.newestFile(id, snapshotFiles))) },
	}, "an entry", "a snapshot"), "the header of the log", "the version of the log", "a lost log") { // these stop a host
		for when, id := range places {
			t.Run(name+" "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					hasRun := false
					c := startFilled(t, 3, repairing(t, frequentSnapshots, func(config *raft.Config) { config.RequireExisting = hasRun }))
					had, own := c.applied(id), filepath.Join(c.config(id).DataDir, "application.db")
					require.NoError(t, os.WriteFile(own, nil, 0o600))
					if hasRun = true; id == "c" {
						c.stop(id)
					}
					if damage(c, id); id == "c" {
						c.start(id)
					}
					c.awaitRepair(had, id)
					c.awaitVoters("abc")
					require.EqualValues(t, 1, c.status(id).Repairs)
					require.FileExists(t, own)
					c.stop(id)
					c.start(id)
					c.awaitApplied(append(had, "afterwards")...)
				})
			})
		}
	}
}

// The log is replicated again from its first entry. The state machine and the sessions continue where they were.
// Calls during the repair fail with ErrNotLeader, not ErrStopped.
func TestRepairedNodeKeepsItsState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		s := c.session("a")
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		had := c.awaitEqual()
		c.corrupt("b", logFiles, "command 7")
		c.eventually(time.Minute, "b to fall silent", func() bool { return c.status("b").Leader == "" })
		require.Contains(t, c.status("b").Reason, "asks a leader to take it back")
		_, err = c.node("b").Propose(t.Context(), nil)
		require.ErrorIs(t, err, raft.ErrNotLeader)
		_, err = c.node("b").Backup(timeoutContext(t), new(bytes.Buffer))
		require.ErrorIs(t, err, raft.ErrNotLeader)
		require.NoError(t, c.node("b").Err())
		c.eventually(convergeTime, "a new disk", func() bool { return c.status("b").LastIndex == 0 })
		at, err := c.node("b").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.GreaterOrEqual(t, at, first.Index)
		c.awaitRepair(had, "b")
		c.makeLeader("b")
		again, err := c.node("b").ProposeInSession(t.Context(), raft.SessionPlace{Session: s.ID(), Sequence: 1, FirstAwaited: 1}, []byte("once"))
		require.NoError(t, err)
		require.Equal(t, first, again)
	})
}

// A state machine with its own disk is ahead of the new log, also after a crash during the repair.
func TestDurableMachineSurvivesARepair(t *testing.T) {
	t.Parallel()
	for name, configure := range sample(map[string]func(*raft.Config){
		"by the log": forwarding, "by an older snapshot": frequentSnapshots,
	}, "by an older snapshot") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := repairing(t, configure)
				options.machine = durableMachines(nil).machine
				c := startCluster(t, 3, options)
				c.makeLeader("a")
				s := c.session("a")
				c.proposeMany("a", 0, 22)
				_, err := s.Propose(t.Context(), []byte("once"))
				require.NoError(t, err)
				had := c.awaitEqual()
				c.stop("c")
				c.corrupt("c", logFiles, "command 21")
				c.start("c")
				c.eventually(convergeTime, "a new disk", func() bool { return c.status("c").Repairs == 1 })
				c.restart("c")
				c.awaitRepair(had, "c")
				c.makeLeader("c")
				_, err = c.node("c").ProposeInSession(t.Context(), raft.SessionPlace{Session: s.ID(), Sequence: 1, FirstAwaited: 1}, []byte("once"))
				require.ErrorIs(t, err, raft.ErrReplyDropped)
				c.awaitApplied(append(had, "afterwards")...)
			})
		})
	}
}

// The node has no Peers, and none of its log can be read.
func TestRepairedLearnerIsWhatItWas(t *testing.T) {
	plainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.join("d")
		d := raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Learner, Priority: 3, Metadata: []byte("rack 7")}
		require.NoError(t, c.node("a").AddLearner(t.Context(), d))
		had := c.awaitEqual()
		c.stop("d")
		flipAt(t, c.newestFile("d", logFiles), 0)
		c.start("d")
		c.awaitRepair(had, "d")
		require.Equal(t, d, c.status("a").Members[3])
	})
}

// Two of three go one after the other, so that there is always a majority.
func TestTwoDamagedNodesTakeTurns(t *testing.T) {
	t.Parallel()
	for _, ids := range firstOf(1, [][]raft.NodeID{{"a", "b"}, {"b", "c"}}) {
		t.Run(fmt.Sprint(ids), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startFilled(t, 3, repairing(t))
				for _, id := range ids {
					c.corrupt(id, logFiles, "command 7")
				}
				c.awaitRepair(c.applied("a"), ids...)
				c.awaitVoters("abc")
			})
		})
	}
}

// A leader finds damage when it reads for a follower. Damage to the last write before a crash shows only against
// the leader's match index.
func TestDamageIsFoundWithoutScrubbing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, func(config *raft.Config) { config.ScrubInterval = -1 }))
		c.corruptLastWrite("c")
		c.start("c")
		c.awaitRepair(c.applied("a"), "c")

		c.corrupt("a", logFiles, "command 1")
		c.join("d")
		_ = c.node("a").AddLearner(t.Context(), newMember("d")) // it may not lead to the end
		c.eventually(time.Minute, "a new disk", func() bool { return c.status("a").Repairs == 1 })
		require.NoError(t, c.node("b").EnsureMember(t.Context(), newMember("d")))
		c.awaitRepair(c.applied("b"), "a")
	})
}

func TestRepairIsRefused(t *testing.T) {
	t.Parallel()
	for because, prepare := range exceptOnHosts(sample(map[string]func(c *cluster, allowed *bool){
		"no leader has called":  func(c *cluster, _ *bool) { c.stop("b"); time.Sleep(convergeTime) },
		"c may not join":        func(_ *cluster, allowed *bool) { *allowed = false },
		"the leader's own copy": func(c *cluster, _ *bool) { c.corrupt("a", logFiles, "command 9") },
		"this is the storage of node b": func(c *cluster, _ *bool) {
			require.NoError(c.t, os.RemoveAll(c.config("c").DataDir))
			require.NoError(c.t, os.CopyFS(c.config("c").DataDir, os.DirFS(c.config("b").DataDir)))
		},
		"with another disk": func(c *cluster, _ *bool) {
			twin := startFilled(c.t, 3, directories(c.t))
			twin.stopAll()
			require.NoError(c.t, os.RemoveAll(c.config("c").DataDir))
			require.NoError(c.t, os.Rename(twin.config("c").DataDir, c.config("c").DataDir))
		},
	}, "no leader has called", "c may not join"), "this is the storage of node b") { // that host does not start
		t.Run(because, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				allowed := true
				c := startFilled(t, 3, repairing(t, func(config *raft.Config) {
					config.Repair = config.ID == "c"
					config.Admit = func(_ context.Context, r raft.JoinRequest) error {
						if !allowed || !r.NewDisk || r.Current == nil {
							return errMachine
						}
						return nil
					}
				}))
				c.stop("c")
				prepare(c, &allowed)
				c.corrupt("c", logFiles, "command 7")
				c.requireStartFails("c", because)
			})
		})
	}
}

// A damaged node that the majority needs goes on working: while the third member is down, and while
// that answers and lacks entries.
func TestRepairWaitsUntilTheNodeIsNotNeeded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		inDirectory := options.each
		options.each = func(id raft.NodeID, config *raft.Config) {
			if config.Repair = id != "c"; config.Repair {
				inDirectory(id, config)
			}
		}
		c := startFilled(t, 3, options)
		waits := func() {
			idle(20 * time.Second)
			require.Contains(t, c.status("b").Reason, "without b no majority")
			require.Zero(t, c.status("b").Repairs)
		}
		c.stop("c")
		c.corrupt("b", logFiles, "command 7")
		waits()
		c.propose("a", "on two disks")
		c.disk("c").stall()
		c.start("c")
		waits()
		c.disk("c").resume()
		c.awaitRepair(c.applied("a"), "b")
	})
}

func TestNodeStopsWhileItWaitsForARepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 1, repairing(t))
		c.stop("a")
		c.corrupt("a", logFiles, "command 7")
		c.start("a")
		time.Sleep(time.Second)
		began := time.Now()
		c.stop("a")
		require.Zero(t, time.Since(began))
		c.requireStartFails("a", "no leader has called")
	})
}

// Without Repair a pass only reports. With it, so does a pass that finds an older snapshot damaged.
func TestScrubbingReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, frequentSnapshots,
			func(config *raft.Config) { config.Repair, config.ScrubInterval = config.ID == "c", 0 }))
		older := c.newestFile("c", snapshotFiles)
		_, err := c.node("c").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Nil(t, c.status("b").Scrub)
		time.Sleep(time.Minute)
		clean := c.status("b").Scrub
		require.Empty(t, clean.Found)
		require.Greater(t, clean.Bytes, uint64(1000))

		c.corrupt("b", logFiles, "command 25")
		flipAt(t, older, 100)
		time.Sleep(time.Minute + convergeTime)
		require.WithinDuration(t, clean.Ended.Add(time.Minute), c.status("b").Scrub.Ended, time.Second)
		require.Contains(t, c.status("b").Scrub.Found, filepath.Base(c.newestFile("b", logFiles)))
		require.Contains(t, c.status("c").Scrub.Found, "an older snapshot")
		require.False(t, slices.ContainsFunc(c.ids, func(id raft.NodeID) bool { return c.status(id).Repairs > 0 }))
		c.requireStableLeader("a", time.Second, "with damage")
	})
}
