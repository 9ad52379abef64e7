package repair_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// corruptLastWrite kills a node of a filled cluster, and damages the write that ends its log.
func corruptLastWrite(c *fixture.Cluster, id raft.NodeID) {
	name := c.NewestFile(id, fixture.LogFiles)
	unclosed, err := os.ReadFile(name)
	require.NoError(c.T, err)
	c.Kill(id)
	require.NoError(c.T, os.WriteFile(name, unclosed, 0o600))
	c.Corrupt(id, fixture.LogFiles, "command 29")
}

// Scenario D30.
func TestDamageIsRepaired(t *testing.T) {
	t.Parallel()
	places := map[string]raft.NodeID{"on the leader": "a", "at the start": "c"}
	for name, damage := range fixture.ExceptOnHosts(map[string]func(c *fixture.Cluster, id raft.NodeID){
		"an entry":               func(c *fixture.Cluster, id raft.NodeID) { c.Corrupt(id, fixture.LogFiles, "command 25") },
		"the header of the log":  func(c *fixture.Cluster, id raft.NodeID) { fixture.FlipAt(c.T, c.NewestFile(id, fixture.LogFiles), 30) },
		"the version of the log": func(c *fixture.Cluster, id raft.NodeID) { fixture.FlipAt(c.T, c.NewestFile(id, fixture.LogFiles), 10) },
		"a lost log": func(c *fixture.Cluster, id raft.NodeID) {
			require.NoError(c.T, os.Remove(c.NewestFile(id, fixture.LogFiles)))
		},
		"a snapshot": func(c *fixture.Cluster, id raft.NodeID) { c.Corrupt(id, fixture.SnapshotFiles, "command 5") },
		"the version of a snapshot": func(c *fixture.Cluster, id raft.NodeID) {
			fixture.FlipAt(c.T, c.NewestFile(id, fixture.SnapshotFiles), 10)
		},
		"a lost snapshot": func(c *fixture.Cluster, id raft.NodeID) {
			require.NoError(c.T, os.Remove(c.NewestFile(id, fixture.SnapshotFiles)))
		},
	}, "the header of the log", "the version of the log", "a lost log") { // these stop a host
		for when, id := range places {
			t.Run(name+" "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					hasRun := false
					c := fixture.StartFilled(t, 3, fixture.Repairing(t, fixture.FrequentSnapshots, func(config *raft.Config) { config.RequireExisting = hasRun }))
					had, own := c.Applied(id), filepath.Join(c.Config(id).DataDir, "application.db")
					require.NoError(t, os.WriteFile(own, nil, 0o600))
					hasRun = true
					if id == "c" {
						c.Stop(id)
					}
					damage(c, id)
					if id == "c" {
						c.Start(id)
					}
					c.AwaitRepair(had, id)
					c.AwaitVoters("abc")
					require.EqualValues(t, 1, c.Status(id).Repairs)
					require.FileExists(t, own)
					c.Stop(id)
					c.Start(id)
					c.AwaitApplied(append(had, "afterwards")...)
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
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		s := c.Session("a")
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		had := c.AwaitEqual()
		c.Corrupt("b", fixture.LogFiles, "command 7")
		c.Eventually(time.Minute, "b to fall silent", func() bool { return c.Status("b").Leader == "" })
		require.Contains(t, c.Status("b").Reason, "asks a leader to let it rejoin")
		_, err = c.Node("b").Propose(t.Context(), nil)
		require.ErrorIs(t, err, raft.ErrNotLeader)
		_, err = c.Node("b").Backup(fixture.TimeoutContext(t), new(bytes.Buffer))
		require.ErrorIs(t, err, raft.ErrNotLeader)
		require.NoError(t, c.Node("b").Err())
		c.Eventually(convergeTime, "a new disk", func() bool { return c.Status("b").LastIndex == 0 })
		at, err := c.Node("b").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.GreaterOrEqual(t, at, first.Index)
		c.AwaitRepair(had, "b")
		c.MakeLeader("b")
		again, err := c.Node("b").ProposeInSession(t.Context(), raft.SessionPlace{Session: s.ID(), Sequence: 1, FirstAwaited: 1}, []byte("once"))
		require.NoError(t, err)
		require.Equal(t, first, again)
	})
}

// A state machine with its own disk is ahead of the new log, also after a crash during the repair.
func TestDurableMachineSurvivesARepair(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(*raft.Config){
		"by the log": fixture.Forwarding, "by an older snapshot": fixture.FrequentSnapshots,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := fixture.Repairing(t, configure)
				options.Machine = fixture.DurableMachines(nil).Machine
				c := fixture.StartCluster(t, 3, options)
				c.MakeLeader("a")
				s := c.Session("a")
				c.ProposeMany("a", 0, 22)
				if name == "by an older snapshot" {
					_, err := c.Node("a").TakeSnapshot(t.Context())
					require.NoError(t, err)
				}
				_, err := s.Propose(t.Context(), []byte("once"))
				require.NoError(t, err)
				had := c.AwaitEqual()
				c.Stop("c")
				c.Corrupt("c", fixture.LogFiles, "command 21")
				c.Start("c")
				c.Eventually(convergeTime, "a new disk", func() bool { return c.Status("c").Repairs == 1 })
				c.Restart("c")
				c.AwaitRepair(had, "c")
				c.MakeLeader("c")
				_, err = c.Node("c").ProposeInSession(t.Context(), raft.SessionPlace{Session: s.ID(), Sequence: 1, FirstAwaited: 1}, []byte("once"))
				require.ErrorIs(t, err, raft.ErrReplyDropped)
				c.AwaitApplied(append(had, "afterwards")...)
			})
		})
	}
}

func TestRepairIsRefused(t *testing.T) {
	t.Parallel()
	for because, prepare := range fixture.ExceptOnHosts(map[string]func(c *fixture.Cluster, allowed *bool){
		"no leader has contacted": func(c *fixture.Cluster, _ *bool) { c.Stop("b"); time.Sleep(convergeTime) },
		"c may not join":          func(_ *fixture.Cluster, allowed *bool) { *allowed = false },
		"the leader's own copy":   func(c *fixture.Cluster, _ *bool) { c.Corrupt("a", fixture.LogFiles, "command 9") },
		"this is the storage of node b": func(c *fixture.Cluster, _ *bool) {
			require.NoError(c.T, os.RemoveAll(c.Config("c").DataDir))
			require.NoError(c.T, os.CopyFS(c.Config("c").DataDir, os.DirFS(c.Config("b").DataDir)))
		},
		"with another data directory": func(c *fixture.Cluster, _ *bool) {
			twin := fixture.StartFilled(c.T, 3, fixture.Directories(c.T))
			twin.StopAll()
			require.NoError(c.T, os.RemoveAll(c.Config("c").DataDir))
			require.NoError(c.T, os.Rename(twin.Config("c").DataDir, c.Config("c").DataDir))
		},
	}, "this is the storage of node b") { // that host does not start
		t.Run(because, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				allowed := true
				c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) {
					config.Repair = config.ID == "c"
					config.Admit = func(_ context.Context, r raft.JoinRequest) error {
						if !allowed || !r.NewDisk || r.Current == nil {
							return fixture.ErrMachine
						}
						return nil
					}
				}))
				c.Stop("c")
				c.Options.Ended = func(t *testing.T, _ raft.NodeID, err error) {
					if err != nil { // a replica on a host ends once a refusal is final
						require.ErrorContains(t, err, because)
					}
				}
				prepare(c, &allowed)
				c.Corrupt("c", fixture.LogFiles, "command 7")
				c.RequireStartFails("c", because)
			})
		})
	}
}

// A damaged node that the majority needs goes on working: while the third member is down, and while
// that answers and lacks entries.
func TestRepairWaitsUntilTheNodeIsNotNeeded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		inDirectory := options.Each
		options.Each = func(id raft.NodeID, config *raft.Config) {
			if config.Repair = id != "c"; config.Repair {
				inDirectory(id, config)
			}
		}
		c := fixture.StartFilled(t, 3, options)
		waits := func() {
			fixture.Idle(20 * time.Second)
			require.Contains(t, c.Status("b").Reason, "without b, no working majority")
			require.Zero(t, c.Status("b").Repairs)
		}
		c.Stop("c")
		c.Corrupt("b", fixture.LogFiles, "command 7")
		waits()
		c.Propose("a", "on two disks")
		c.Disk("c").Stall()
		c.Start("c")
		waits()
		c.Disk("c").Resume()
		c.AwaitRepair(c.Applied("a"), "b")
	})
}

// Without Repair a pass only reports. With it, so does a pass that finds an older snapshot damaged.
func TestScrubbingReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, fixture.FrequentSnapshots,
			func(config *raft.Config) { config.Repair, config.ScrubInterval = config.ID == "c", 0 }))
		older := c.NewestFile("c", fixture.SnapshotFiles)
		require.NoError(t, c.Node("c").Tune(func(config *raft.Config) { config.TrailingEntries = 100 })) // so that it stays
		_, err := c.Node("c").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Nil(t, c.Status("b").Scrub)
		time.Sleep(time.Minute)
		clean := c.Status("b").Scrub
		require.Empty(t, clean.Found)
		require.Greater(t, clean.Bytes, uint64(1000))

		c.Corrupt("b", fixture.LogFiles, "command 25")
		fixture.FlipAt(t, older, 100)
		time.Sleep(time.Minute + convergeTime)
		require.WithinDuration(t, clean.Ended.Add(time.Minute), c.Status("b").Scrub.Ended, time.Second)
		require.Contains(t, c.Status("b").Scrub.Found, filepath.Base(c.NewestFile("b", fixture.LogFiles)))
		require.Contains(t, c.Status("c").Scrub.Found, "an older snapshot")
		require.False(t, slices.ContainsFunc(c.IDs, func(id raft.NodeID) bool { return c.Status(id).Repairs > 0 }))
		c.RequireStableLeader("a", time.Second, "with damage")
	})
}
