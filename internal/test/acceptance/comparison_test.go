package raft_test

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func sumOf(commands []string) uint64 {
	var h maphash.Hash
	h.SetSeed(sumSeed)
	for _, command := range commands {
		maphash.WriteComparable(&h, command)
	}
	return h.Sum64()
}

var sumSeed = maphash.MakeSeed()

// nondeterministic is a recorder with two commands that are not deterministic.
type nondeterministic struct{ *recorder }

func (m nondeterministic) Apply(command []byte) ([]byte, error) {
	switch string(command) {
	case "time":
		command = fmt.Append(nil, time.Now().Unix())
	case "map order":
		keys := map[byte]bool{}
		for key := range byte(100) {
			keys[key] = true
		}
		command = nil
		for key := range keys {
			command = append(command, key)
		}
	}
	return m.recorder.Apply(command)
}

// summing implements Checksum on the state machine, not on a view.
type summing struct{ nondeterministic }

func (m summing) Checksum() (uint64, error) { return sumOf(m.seen()), nil }

// summingViews has views whose checksum takes two seconds, and so does writing them.
type summingViews struct {
	nondeterministic
	isOpen atomic.Bool
	fails  bool
}

func (m *summingViews) CaptureSnapshot() (raft.SnapshotView, error) {
	if m.isOpen.Swap(true) {
		panic("two views at once")
	}
	return summingView{m, m.seen()}, nil
}

func (m *summingViews) RestoreFrom(_ context.Context, r io.Reader) error {
	state, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return m.Restore(state)
}

type summingView struct {
	of       *summingViews
	commands []string
}

func (v summingView) Close() error { v.of.isOpen.Store(false); return nil }

func (v summingView) WriteTo(_ context.Context, w io.Writer) error {
	time.Sleep(2 * time.Second)
	return json.NewEncoder(w).Encode(v.commands)
}

func (v summingView) Checksum(context.Context) (uint64, error) {
	if time.Sleep(2 * time.Second); v.of.fails {
		return 0, errMachine
	}
	return sumOf(v.commands), nil
}

func newSumming(raft.NodeID) raft.StateMachine { return summing{nondeterministic{newRecorder()}} }
func newSummingViews(raft.NodeID) raft.StateMachine {
	return &summingViews{nondeterministic: nondeterministic{newRecorder()}}
}

// rareComparison is the default of CompareInterval in the full run.
var rareComparison = testenv.Size(compareEvery, time.Minute)

func comparingRarely(config *raft.Config) { config.CompareInterval = rareComparison }

func stoppingOnDivergence(config *raft.Config) { config.StopOnDivergence = true }

// diverge has a member other than a apply the time a second later than the others.
func (c *cluster) diverge(id raft.NodeID) {
	c.makeLeader("a")
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	c.network.Isolate(id)
	c.propose("a", "time")
	time.Sleep(time.Second)
	c.network.Heal()
}

// A follower that was cut off gets the mark amid commands, and still sums the state at the mark.
//
// Scenario D31.
func TestDivergedMemberIsNamed(t *testing.T) {
	t.Parallel()
	for name, machine := range sample(map[string]func(raft.NodeID) raft.StateMachine{"machine": newSumming, "view": newSummingViews}, "view") {
		for _, leader := range firstOf(1, []raft.NodeID{"a", "b"}) {
			t.Run(fmt.Sprint(name, " ", leader), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					sink, lines := observer.New(zap.WarnLevel)
					c := startCluster(t, 3, clusterOptions{machine: machine, configure: func(config *raft.Config) { config.Logger = zap.New(sink) }})
					c.makeLeader("a")
					c.network.Isolate("c")
					c.requireStableLeader("a", 63*time.Second, "before")
					c.network.Heal()
					c.requireStableLeader("a", 10*time.Second, "equal")
					first := c.status("a").Comparison
					require.Equal(t, &raft.Comparison{Index: first.Index, Checksum: first.Checksum, Compared: c.ids}, first)

					c.diverge("b")
					c.makeLeader(leader)
					if leader == "b" { // it leads only until it is found out
						c.eventually(time.Minute, "b hands over", func() bool {
							_, err := c.node("b").Propose(t.Context(), []byte("leading"))
							time.Sleep(electionTimeout / 2)
							return err != nil
						})
						require.NotEqualValues(t, "b", c.leader())
						c.requireStableLeader(c.leader(), convergeTime, "differing")
					} else {
						c.requireStableLeader(leader, time.Minute, "differing")
					}
					for _, id := range c.ids {
						require.Equal(t, []raft.NodeID{"b"}, c.status(id).Comparison.Differing, id)
						require.Contains(t, c.status(id).Reason, "the state of [b] differs")
					}
					require.Equal(t, 3, lines.FilterMessage("state differs").FilterField(zap.String("peer", "b")).Len())
				})
			})
		}
	}
}

func TestDivergedMemberStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: newSumming, configure: stoppingOnDivergence,
			ended: func(t *testing.T, id raft.NodeID, err error) {
				require.Equal(t, id == "b", err != nil, "%s: %v", id, err)
			}})
		c.diverge("b")
		time.Sleep(time.Minute)
		require.ErrorIs(t, c.node("b").Err(), raft.ErrDiverged)
		require.Equal(t, []raft.NodeID{"b"}, c.status("c").Comparison.Differing)
	})
}

// No member is reported or stopped unless a majority of all voters agrees.
func TestStatesWithoutAMajority(t *testing.T) {
	t.Parallel()
	for name, happen := range sample(map[string]func(c *cluster){
		"all differ":      func(c *cluster) { c.propose(c.leader(), "map order") },
		"two against one": func(c *cluster) { c.diverge("b"); c.stop("d"); c.stop("e") },
	}, "two against one") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 5, clusterOptions{machine: newSumming, configure: func(config *raft.Config) {
					comparingRarely(config)
					stoppingOnDivergence(config)
				}})
				happen(c)
				time.Sleep(rareComparison + 2*convergeTime)
				for _, id := range c.running() {
					require.True(t, c.status(id).Comparison.Split)
					require.Empty(t, c.status(id).Comparison.Differing)
					require.Contains(t, c.status(id).Reason, "no majority agrees")
				}
			})
		})
	}
}

func TestMemberIsNotCompared(t *testing.T) {
	t.Parallel()
	for name, options := range sample(map[string]clusterOptions{
		"another version": {machine: newSumming, each: func(id raft.NodeID, config *raft.Config) {
			config.ApplicationVersion = fmt.Sprint(id == "b")
		}},
		"its checksum fails": {machine: func(id raft.NodeID) raft.StateMachine {
			return &summingViews{nondeterministic: nondeterministic{newRecorder()}, fails: id == "b"}
		}},
		"it takes no part": {machine: newSumming, each: func(id raft.NodeID, config *raft.Config) {
			if id == "b" {
				config.CompareInterval = -1
			}
		}},
	}, "another version") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options.configure = func(config *raft.Config) { comparingRarely(config); stoppingOnDivergence(config) }
				c := startCluster(t, 3, options)
				c.diverge("b")
				time.Sleep(rareComparison + 2*convergeTime)
				synctest.Wait() // the next comparison may begin in this very instant
				require.Equal(t, []raft.NodeID{"a", "c"}, c.status("a").Comparison.Compared)
				require.Empty(t, c.status("a").Reason+c.status("b").Reason)
			})
		})
	}
}

// Snapshots and checksums take turns at the one view, and commands wait for neither.
func TestComparisonsBesideSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: newSummingViews, configure: func(config *raft.Config) {
			config.SnapshotEntries, config.CompareInterval, config.StopOnDivergence = 5, time.Second, true
		}})
		leader := c.leader()
		for range 200 {
			time.Sleep(heartbeat)
			began := time.Now()
			c.propose(leader, "some command")
			require.Zero(t, time.Since(began))
		}
		require.Greater(t, c.status(leader).SnapshotIndex, raft.Index(50))
		require.Greater(t, c.status(leader).Comparison.Index, raft.Index(50))
	})
}

func TestNoMarksWithoutChecksums(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: func(raft.NodeID) raft.StateMachine { return viewsOnly{newSummingViews("").(*summingViews)} }})
		time.Sleep(convergeTime)
		before := c.status("a")
		time.Sleep(testenv.Size(time.Minute, 3*time.Minute))
		require.Equal(t, before.LastIndex, c.status("a").LastIndex)
		require.Nil(t, c.status("a").Comparison)
	})
}

// viewsOnly has views without checksums.
type viewsOnly struct{ *summingViews }

func (m viewsOnly) CaptureSnapshot() (raft.SnapshotView, error) {
	view, err := m.summingViews.CaptureSnapshot()
	return struct{ raft.SnapshotView }{view}, err
}

func TestFrequentComparisonsGoOnWithoutAMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: newSumming, configure: func(config *raft.Config) { config.CompareInterval = time.Second }})
		c.makeLeader("a")
		c.stop("c")
		index := c.propose("a", "some command").Index
		time.Sleep(3 * time.Second)
		for _, id := range []raft.NodeID{"a", "b"} {
			found := c.status(id).Comparison
			require.NotNil(t, found)
			require.Greater(t, found.Index, index)
			require.Equal(t, []raft.NodeID{"a", "b"}, found.Compared)
		}
	})
}

// The new member applies a mark from before it was added. In the checksums of that mark two of the three present
// voters agree, and nothing shows that they were found to differ.
func TestOldMarkIsNotJudgedByLaterMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithFlawedMajority(t)
		c.join("f")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("f")))
		time.Sleep(3 * compareEvery)
		for _, id := range c.running() {
			require.Equal(t, []raft.NodeID{"b", "c"}, c.status(id).Comparison.Differing, id)
		}
	})
}

// Two silent voters are removed while the others wait for their checksums. Two of five are still no majority.
func TestMarkIsJudgedAmongItsOwnMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCompared(t, 5, nil)
		for _, id := range []raft.NodeID{"b", "c"} {
			_, err := c.members[id].machine.Apply([]byte(flaw))
			require.NoError(t, err)
		}
		c.stop("d", "e")
		var isSent atomic.Bool
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if call, ok := message.(*raft.ForwardRequest); ok && call.Kind == raft.ForwardChecksum {
				isSent.Store(true)
			}
			return raft.Verdict{}
		})
		c.eventually(2*compareEvery, "a mark", isSent.Load)
		for _, id := range []raft.NodeID{"d", "e"} {
			require.NoError(t, c.node("a").RemoveMember(t.Context(), id))
		}
		c.eventually(compareEvery, "a result", func() bool { return c.status("a").Comparison != nil && c.status("a").Comparison.Split })
		require.False(t, c.differs("a"))
	})
}
