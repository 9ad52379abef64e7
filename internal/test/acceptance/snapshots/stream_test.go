package snapshots_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A durable state goes straight from its view to the follower.

// streamTime is how long the state of a [streamCluster] takes at its rate.
const (
	streamPieces = 32
	streamTime   = 4 * time.Second
)

// streamCluster is three databases on disks. a leads, and its log is compacted.
type streamCluster struct{ *fixture.Cluster }

func inStreamCluster(t *testing.T, change func(*fixture.Options), test func(*testing.T, streamCluster)) {
	t.Helper()
	options := fixture.Databases(fixture.Directories(t), streamPieces)
	options.Configure = func(config *raft.Config) {
		fixture.FrequentSnapshots(config)
		config.SnapshotRate, config.CompareInterval = streamPieces*fixture.PieceBytes/int(streamTime/time.Second), -1
	}
	if change != nil {
		change(&options)
	}
	synctest.Test(t, func(t *testing.T) {
		c := streamCluster{fixture.StartCluster(t, 3, options)}
		c.MakeLeader("a")
		c.ProposeMany("a", 0, 30)
		time.Sleep(heartbeat) // a follower's first report may say that it cannot serve yet
		test(t, c)
	})
}

// add starts a node, and has the leader make it a voter.
func (c streamCluster) add(id raft.NodeID) <-chan error {
	c.Join(id)
	added := make(chan error, 1)
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	c.T.Cleanup(cancel)
	go func() { added <- c.Node("a").AddVoter(ctx, fixture.Member(id)) }()
	return added
}

func (c streamCluster) awaitHalf(id raft.NodeID) {
	c.T.Helper()
	c.Eventually(2*streamTime, "half has arrived", func() bool { return received(c.Cluster, id) >= streamPieces*fixture.PieceBytes/2 })
}

func (c streamCluster) awaitState(id raft.NodeID) {
	c.T.Helper()
	c.Eventually(time.Minute, "it has the state", func() bool { return c.Database(id).Count() == c.Database("a").Count() })
}

func (c streamCluster) awaitWait(id raft.NodeID, wait string) {
	c.T.Helper()
	c.Eventually(2*streamTime, "it waits for "+wait, func() bool {
		return slices.ContainsFunc(c.Status("a").Peers, func(p raft.PeerStatus) bool { return p.ID == id && p.WaitsFor == wait })
	})
}

// copies returns how many files of a node hold a state, or a part of one.
func (c streamCluster) copies(id raft.NodeID) int {
	files, err := os.ReadDir(c.ReplicaDir(id) + "/snapshots")
	if !errors.Is(err, fs.ErrNotExist) { // a host makes it at its first use
		require.NoError(c.T, err)
	}
	return len(slices.DeleteFunc(files, func(f os.DirEntry) bool { return f.Name() == "checkpoint" || f.Name() == "restoring" }))
}

// leaveBehind stops a member until it needs a snapshot.
func (c streamCluster) leaveBehind(id raft.NodeID) {
	c.Kill(id)
	time.Sleep(2 * electionTimeout)
	c.ProposeMany("a", 0, 30)
}

func blockAt(piece int, until <-chan struct{}) fixture.PieceHook {
	return func(ctx context.Context, at int) error {
		if at != piece {
			return nil
		}
		select {
		case <-until:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestMoveLeavesNoCopyAndIsRestoredOnce(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		s := c.Session("a")
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		added := c.add("d")
		c.awaitHalf("d")
		require.Zero(t, c.copies("a"))
		require.Equal(t, 1, c.copies("d"))
		require.NoError(t, <-added)
		for range 2 {
			c.Restart("d")
			c.AwaitReady("d")
		}
		require.EqualValues(t, 1, c.Database("d").Restores.Load())
		require.Zero(t, c.copies("a")+c.copies("d"))
		require.Zero(t, c.Database("a").OpenViews.Load())
		c.MakeLeader("d")
		again, err := c.ProposeNth("d", s, 1, "once")
		require.NoError(t, err)
		require.Equal(t, first.Index, again.Index)
	})
}

func TestStreamOutlastsFaultsOfItsLink(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(c streamCluster){
		"a cut": func(c streamCluster) {
			c.Network.Isolate("d")
			c.ProposeMany("a", 0, 60)
			time.Sleep(6 * electionTimeout)
			c.awaitWait("d", "receiver")
			c.Network.Heal()
		},
		"disorder": func(c streamCluster) {
			c.Network.Delay("a", "d", 0, 3*heartbeat)
			c.Network.Duplicate("a", "d", 0.3)
			c.Network.Drop("a", "d", 0.1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
				added := c.add("d")
				c.Eventually(streamTime, "it has begun", func() bool { return received(c.Cluster, "d") > 0 })
				disturb(c)
				require.NoError(t, <-added)
				require.EqualValues(t, 1, c.Database("a").Views.Load())
			})
		})
	}
}

func TestStreamBeginsAgain(t *testing.T) {
	t.Parallel()
	failures := map[string]fixture.PieceHook{
		"the view fails":  func(context.Context, int) error { return fixture.ErrMachine },
		"the view panics": func(context.Context, int) error { panic("broken") },
		"the view exits":  func(context.Context, int) error { runtime.Goexit(); return nil },
	}
	for name, fail := range failures {
		t.Run(name, func(t *testing.T) {
			inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
				c.Database("a").OnWrite(func(ctx context.Context, piece int) error {
					if piece < streamPieces/2 {
						return nil
					}
					c.Database("a").OnWrite(nil)
					return fail(ctx, piece)
				})
				added := c.add("d")
				c.Eventually(streamTime, "the leader says so", func() bool { return slices.Contains(c.Status("a").Causes, raft.CauseSnapshotFailed) })
				require.NoError(t, <-added)
				require.EqualValues(t, 1, c.Database("d").Restores.Load())
				require.NotContains(t, c.Status("a").Causes, raft.CauseSnapshotFailed)
			})
		})
	}
	for name, end := range map[string]func(c streamCluster){
		"the receiver restarts": func(c streamCluster) { c.Kill("c"); c.Start("c") },
		"the leader stops":      func(c streamCluster) { c.Kill("a") },
		"the leader changes": func(c streamCluster) {
			c.Network.Bandwidth("b", "c", streamPieces*fixture.PieceBytes) // no rate holds until a has answered b
			c.MakeLeader("b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
				c.leaveBehind("c")
				c.Start("c")
				c.awaitHalf("c")
				end(c)
				require.EqualValues(t, 30, c.Database("c").Count(), "its old state is whole")
				c.awaitState("c")
				synctest.Wait()
				require.Zero(t, c.Database("a").OpenViews.Load())
				require.Zero(t, c.copies("c"))
			})
		})
	}
}

func TestStalledReceiverHoldsNeitherViewNorLog(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		c.leaveBehind("c")
		c.Start("c")
		c.awaitHalf("c")
		held := c.Status("c").Receiving.Index
		c.Network.Isolate("c")
		c.ProposeMany("a", 0, 60)
		require.LessOrEqual(t, c.Status("a").FirstIndex, held+1)
		c.Eventually(20*time.Second, "both are given up", func() bool {
			return c.Database("a").OpenViews.Load() == 0 && c.Status("a").FirstIndex > held+1
		})
	})
}

func TestNeededVoterGoesBeforeALearner(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		c.leaveBehind("c")
		c.Database("a").Pieces = 4 * streamPieces // 16 s
		c.Join("d")
		c.Network.Bandwidth("a", "d", 64<<10) // 128 s
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
		c.awaitWait("d", "receiver")
		time.Sleep(5 * streamTime)
		c.Start("c")
		c.awaitHalf("c")
		c.Restart("c")
		time.Sleep(electionTimeout)
		c.Kill("b")
		began := time.Now()
		_, err := c.Node("a").Propose(t.Context(), []byte("needs c"))
		require.NoError(t, err)
		require.Less(t, time.Since(began), 30*time.Second)
	})
}

// The view is fast enough on average, and late once in each MiB.
func TestStreamMakesUpForALateView(t *testing.T) {
	t.Parallel()
	const pieces, rate = 256, 32 << 20
	const perPiece = time.Second * fixture.PieceBytes / rate
	inStreamCluster(t, func(o *fixture.Options) {
		*o = fixture.Databases(*o, pieces)
		o.Configure = func(config *raft.Config) {
			fixture.FrequentSnapshots(config)
			config.SnapshotRate, config.CompareInterval = rate, -1
		}
	}, func(t *testing.T, c streamCluster) {
		var began, ended atomic.Int64
		c.Database("a").OnWrite(func(_ context.Context, piece int) error {
			began.CompareAndSwap(0, time.Now().UnixNano())
			if piece%16 == 15 {
				time.Sleep(12 * perPiece)
			}
			ended.Store(time.Now().UnixNano())
			return nil
		})
		require.NoError(t, <-c.add("d"))
		require.Less(t, time.Duration(ended.Load()-began.Load()), pieces*perPiece*11/10)
	})
}

// lockedDatabase has a method that waits until its view is closed. bbolt does so before it grows its file.
type lockedDatabase struct {
	*fixture.Database
	waitsIn string
}

func (d lockedDatabase) enter(method string) {
	for method == d.waitsIn && d.OpenViews.Load() > 0 {
		time.Sleep(heartbeat)
	}
}

func (d lockedDatabase) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	d.enter("Apply")
	d.Database.ApplyBatch(commands, results)
}

func (d lockedDatabase) Sync() (raft.Index, error) {
	d.enter("Sync")
	return d.Database.Sync()
}

// strainedDatabase is slow while it has a view, like one that copies each page that it changes.
type strainedDatabase struct{ *fixture.Database }

func (d strainedDatabase) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	if d.OpenViews.Load() > 0 {
		time.Sleep(3 * electionTimeout / 2)
	}
	d.Database.ApplyBatch(commands, results)
}

func TestLeaderThatItsViewSlowsDownStays(t *testing.T) {
	t.Parallel()
	database := fixture.Databases(fixture.Options{}, streamPieces).Machine
	strained := func(o *fixture.Options) {
		o.Machine = func(id raft.NodeID) raft.StateMachine { return strainedDatabase{database(id).(*fixture.Database)} }
	}
	database("a").(*fixture.Database).OnWrite(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, electionTimeout) })
	inStreamCluster(t, strained, func(t *testing.T, c streamCluster) {
		term, added := c.Status("a").Term, c.add("d")
		for ; len(added) == 0; time.Sleep(heartbeat) {
			c.Propose("a", "x")
		}
		require.NoError(t, <-added)
		require.Equal(t, term, c.Status("a").Term)
	})
}

func TestCommandsDoNotWaitForTheFollowerOfABlockingView(t *testing.T) {
	t.Parallel()
	const pieces = 8 * streamPieces
	for name, test := range map[string]struct {
		waitsIn           string
		perPiece, longest time.Duration
	}{
		"Sync waits":                  {"Sync", 0, heartbeat},
		"Apply waits":                 {"Apply", 0, 2 * electionTimeout},
		"Apply waits for a slow view": {"Apply", 16 * electionTimeout / pieces, 18 * electionTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			database := fixture.Databases(fixture.Options{}, pieces).Machine
			of := func(id raft.NodeID) *fixture.Database { return database(id).(*fixture.Database) }
			of("a").OnWrite(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, test.perPiece) })
			locked := func(o *fixture.Options) {
				o.Machine = func(id raft.NodeID) raft.StateMachine { return lockedDatabase{of(id), test.waitsIn} }
			}
			inStreamCluster(t, locked, func(t *testing.T, c streamCluster) {
				added := c.add("d")
				for ; len(added) == 0; time.Sleep(electionTimeout) {
					began := time.Now()
					c.Propose("a", "x")
					require.LessOrEqual(t, time.Since(began), test.longest)
				}
				require.NoError(t, <-added)
				require.EqualValues(t, 1, of("a").Views.Load())
				require.Zero(t, c.copies("a"))
			})
		})
	}
}

func (c streamCluster) takeSnapshot(id raft.NodeID) <-chan error {
	taken, node := make(chan error, 1), c.Node(id)
	go func() {
		_, err := node.TakeSnapshot(c.T.Context())
		taken <- err
	}()
	synctest.Wait()
	return taken
}

func TestSnapshotRequestedDuringItsRestoreStays(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		c.leaveBehind("c")
		goOn := make(chan struct{})
		c.Database("c").OnRestore(blockAt(3, goOn))
		c.Start("c")
		c.Eventually(time.Minute, "it restores", func() bool { return c.Database("c").Restores.Load() > 0 })
		taken := c.takeSnapshot("c")
		close(goOn)
		require.NoError(t, <-taken)
		c.awaitState("c")
		synctest.Wait()
		require.Equal(t, 1, c.copies("c"))
	})
}

func TestLiveRestoreLeavesNoCopy(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		var backup bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &backup)
		require.NoError(t, err)
		c.ProposeMany("a", 0, 3)
		_, err = c.Node("a").Restore(fixture.TimeoutContext(t), &backup)
		require.NoError(t, err)
		c.ProposeMany(c.Leader(), 0, 1)
		c.Eventually(time.Minute, "no copy is left", func() bool { return c.copies("a")+c.copies("b")+c.copies("c") == 0 })
	})
}
