package repair_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// summingViews has views whose checksum takes two seconds, and so does writing them.
type summingViews struct {
	fixture.Nondeterministic
	isOpen atomic.Bool
	fails  bool
}

func (m *summingViews) CaptureSnapshot() (raft.SnapshotView, error) {
	if m.isOpen.Swap(true) {
		panic("two views at once")
	}
	return summingView{m, m.Seen()}, nil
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
	time.Sleep(2 * time.Second)
	if v.of.fails {
		return 0, fixture.ErrMachine
	}
	return fixture.SumOf(v.commands), nil
}

func newSummingViews(raft.NodeID) raft.StateMachine {
	return &summingViews{Recorder: fixture.NewRecorder()}
}

func stoppingOnDivergence(config *raft.Config) { config.StopOnDivergence = true }

// A follower that was cut off gets the mark amid commands, and still sums the state at the mark.
//
// Scenario D31.
func TestDivergedMemberIsNamed(t *testing.T) {
	t.Parallel()
	for name, machine := range map[string]func(raft.NodeID) raft.StateMachine{"machine": fixture.NewSumming, "view": newSummingViews} {
		for _, leader := range testenv.Size([]raft.NodeID{"a"}, []raft.NodeID{"a", "b"}) {
			t.Run(fmt.Sprint(name, " ", leader), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					sink, lines := observer.New(zap.WarnLevel)
					c := fixture.StartCluster(t, 3, fixture.Options{Machine: machine, Configure: func(config *raft.Config) { config.Logger = zap.New(sink) }})
					c.MakeLeader("a")
					c.Network.Isolate("c")
					c.RequireStableLeader("a", 63*time.Second, "before")
					c.Network.Heal()
					c.RequireStableLeader("a", 10*time.Second, "equal")
					first := c.Status("a").Comparison
					require.Equal(t, &raft.Comparison{Index: first.Index, Checksum: first.Checksum, Compared: c.IDs}, first)

					c.Diverge("b")
					c.MakeLeader(leader)
					if leader == "b" { // it leads only until it is found out
						c.Eventually(time.Minute, "b hands over", func() bool {
							_, err := c.Node("b").Propose(t.Context(), []byte("leading"))
							time.Sleep(electionTimeout / 2)
							return err != nil
						})
						require.NotEqualValues(t, "b", c.Leader())
						c.RequireStableLeader(c.Leader(), convergeTime, "differing")
					} else {
						c.RequireStableLeader(leader, time.Minute, "differing")
					}
					for _, id := range c.IDs {
						require.Equal(t, []raft.NodeID{"b"}, c.Status(id).Comparison.Differing, id)
						require.Contains(t, c.Status(id).Reason, "the state of [b] differs")
					}
					require.Equal(t, 3, lines.FilterMessage("state differs").FilterField(zap.String("peer", "b")).Len())
				})
			})
		}
	}
}

// No member is reported or stopped unless a majority of all voters agrees.
func TestStatesWithoutAMajority(t *testing.T) {
	t.Parallel()
	for name, happen := range map[string]func(c *fixture.Cluster){
		"all differ":      func(c *fixture.Cluster) { c.Propose(c.Leader(), "map order") },
		"two against one": func(c *fixture.Cluster) { c.Diverge("b"); c.Stop("d"); c.Stop("e") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 5, fixture.Options{Machine: fixture.NewSumming, Configure: func(config *raft.Config) {
					fixture.ComparingRarely(config)
					stoppingOnDivergence(config)
				}})
				happen(c)
				time.Sleep(fixture.RareComparison + 2*convergeTime)
				for _, id := range c.Running() {
					require.True(t, c.Status(id).Comparison.Split)
					require.Empty(t, c.Status(id).Comparison.Differing)
					require.Contains(t, c.Status(id).Reason, "no majority agrees")
				}
			})
		})
	}
}

func TestMemberIsNotCompared(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]fixture.Options{
		"another version": {Machine: fixture.NewSumming, Each: func(id raft.NodeID, config *raft.Config) {
			config.ApplicationVersion = fmt.Sprint(id == "b")
		}},
		"its checksum fails": {Machine: func(id raft.NodeID) raft.StateMachine {
			return &summingViews{Recorder: fixture.NewRecorder(), fails: id == "b"}
		}},
		"it takes no part": {Machine: fixture.NewSumming, Each: func(id raft.NodeID, config *raft.Config) {
			if id == "b" {
				config.CompareInterval = -1
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options.Configure = func(config *raft.Config) { fixture.ComparingRarely(config); stoppingOnDivergence(config) }
				c := fixture.StartCluster(t, 3, options)
				c.Diverge("b")
				time.Sleep(fixture.RareComparison + 2*convergeTime)
				synctest.Wait() // the next comparison may begin in this very instant
				require.Equal(t, []raft.NodeID{"a", "c"}, c.Status("a").Comparison.Compared)
				require.Empty(t, c.Status("a").Reason+c.Status("b").Reason)
			})
		})
	}
}

// Snapshots and checksums take turns at the one view, and commands wait for neither.
func TestComparisonsBesideSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: newSummingViews, Configure: func(config *raft.Config) {
			config.SnapshotEntries, config.CompareInterval, config.StopOnDivergence = 5, time.Second, true
		}})
		leader := c.Leader()
		for range 200 {
			time.Sleep(heartbeat)
			began := time.Now()
			c.Propose(leader, "some command")
			require.Zero(t, time.Since(began))
		}
		require.Greater(t, c.Status(leader).SnapshotIndex, raft.Index(50))
		require.Greater(t, c.Status(leader).Comparison.Index, raft.Index(50))
	})
}

func TestFrequentComparisonsGoOnWithoutAMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.NewSumming, Configure: func(config *raft.Config) { config.CompareInterval = time.Second }})
		c.MakeLeader("a")
		c.Stop("c")
		index := c.Propose("a", "some command").Index
		time.Sleep(3 * time.Second)
		for _, id := range []raft.NodeID{"a", "b"} {
			found := c.Status(id).Comparison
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
		c.Join("f")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("f")))
		time.Sleep(3 * fixture.CompareEvery)
		for _, id := range c.Running() {
			require.Equal(t, []raft.NodeID{"b", "c"}, c.Status(id).Comparison.Differing, id)
		}
	})
}

// Two silent voters are removed while the others wait for their checksums. Two of five are still no majority.
func TestMarkIsJudgedAmongItsOwnMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 5, nil)
		for _, id := range []raft.NodeID{"b", "c"} {
			_, err := c.Members[id].Machine.Apply([]byte(fixture.Flaw))
			require.NoError(t, err)
		}
		c.Stop("d", "e")
		var isSent atomic.Bool
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if call, ok := message.(*raft.ForwardRequest); ok && call.Kind == raft.ForwardChecksum {
				isSent.Store(true)
			}
			return raft.Verdict{}
		})
		c.Eventually(2*fixture.CompareEvery, "a mark", isSent.Load)
		for _, id := range []raft.NodeID{"d", "e"} {
			require.NoError(t, c.Node("a").RemoveMember(t.Context(), id))
		}
		c.Eventually(fixture.CompareEvery, "a result", func() bool { return c.Status("a").Comparison != nil && c.Status("a").Comparison.Split })
		require.False(t, c.Differs("a"))
	})
}
