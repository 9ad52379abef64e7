package repair_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// A majority needs a snapshot that its leader cannot send.

// votersBecome returns the changes that lead from the voters a, b and c to those with these letters, and
// starts the newcomers.
func votersBecome(c *fixture.Cluster, letters string) (changes []raft.MemberChange) {
	for _, letter := range "abcdef" {
		switch id, stays := raft.NodeID(letter), strings.ContainsRune(letters, letter); {
		case id <= "c" && !stays:
			changes = append(changes, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: id}})
		case id > "c" && stays:
			c.Join(id)
			added := fixture.UpdateTo(id, raft.Voter)
			added.Kind = raft.ChangeAdd
			changes = append(changes, added)
		}
	}
	return changes
}

// awaitNewVoters waits until the members with these letters are the voters and have a command that d accepts.
func awaitNewVoters(c *fixture.Cluster, letters string) {
	c.T.Helper()
	c.Eventually(5*time.Minute, letters+" are the voters", func() bool {
		s := c.Status("d")
		return fixture.Voters(s) == letters && !slices.ContainsFunc(s.Members, func(m raft.Member) bool { return m.Role == raft.Leaving })
	})
	time.Sleep(convergeTime)
	c.Propose(c.LeaderOf(c.Status("d").Leader), "afterwards")
	c.Eventually(time.Minute, "d has the command", func() bool { return slices.Contains(c.Applied("d"), "afterwards") })
	require.NotContains(c.T, c.Applied("d"), fixture.Flaw)
}

// startWithSlowSnapshots starts three voters whose state takes half a minute to send, unless the majority needs it.
func startWithSlowSnapshots(t *testing.T) *fixture.Cluster {
	c := fixture.StartCompared(t, 3, func(config *raft.Config) { config.SnapshotRate = 64 << 10 })
	c.Propose("a", strings.Repeat("x", 900<<10))
	c.Propose("a", strings.Repeat("y", 900<<10))
	c.AwaitEqual()
	return c
}

// startWithUnverifiedMember starts n voters. a has diverged, compacted its log, and restarted with another version,
// so its state is unverified.
func startWithUnverifiedMember(t *testing.T, n int) *fixture.Cluster {
	versions := map[raft.NodeID]string{}
	c := fixture.StartCompared(t, n, func(config *raft.Config) { config.ApplicationVersion = versions[config.ID] })
	c.InjectFlaw("a")
	c.TakeSnapshot("a")
	versions["a"] = "2"
	c.Restart("a")
	time.Sleep(2 * fixture.CompareEvery)
	return c
}

func TestJointPhaseOutlastsALeaderThatSendsNoSnapshot(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) *fixture.Cluster{
		"it learns that it differs": func(t *testing.T) *fixture.Cluster {
			c := startWithSlowSnapshots(t)
			_, err := c.Members["a"].Machine.Apply([]byte(fixture.Flaw))
			require.NoError(t, err)
			c.TakeSnapshot("a")
			compared := make(chan struct{}, 1)
			c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
				if _, isChunk := message.(*raft.InstallSnapshot); isChunk { // so the finding comes first
					return raft.Verdict{Delay: 3 * heartbeat}
				}
				if call, ok := message.(*raft.ForwardRequest); !ok || call.Kind != raft.ForwardChecksum {
					return raft.Verdict{}
				}
				select {
				case compared <- struct{}{}:
				default:
				}
				return raft.Verdict{Delay: 2 * heartbeat}
			})
			<-compared
			return c
		},
		"its snapshot is damaged": func(t *testing.T) *fixture.Cluster {
			options := fixture.Repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = time.Hour, 1 })
			options.Ended = fixture.MayBeRemovedOrWiped
			c := fixture.StartFilled(t, 3, options)
			c.TakeSnapshot("a")
			c.Kill("c")
			c.Corrupt("a", fixture.SnapshotFiles, "command 7")
			return c
		},
	} {
		for _, letters := range testenv.Size([]string{"abde"}, []string{"abde", "ade", "def"}) {
			t.Run(name+"/"+letters, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := start(t)
					changes := votersBecome(c, letters)
					changes[0].Force = true
					_, err := c.Node("a").ChangeMembers(fixture.TimeoutContext(t), 0, changes...)
					require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
					awaitNewVoters(c, letters)
				})
			})
		}
	}
}

// b begins its own departure while c gets a snapshot, and restarts. a is elected by c.
func TestDepartureOutlastsALeaderThatSendsNoSnapshot(t *testing.T) {
	t.Parallel()
	for _, fault := range testenv.Size([]string{"differs"}, []string{"differs", "unverified", "damaged"}) {
		for how, change := range map[string]raft.MemberChange{
			"removed": {Kind: raft.ChangeRemove, Member: raft.Member{ID: "b"}},
			"demoted": fixture.UpdateTo("b", raft.Learner),
		} {
			t.Run(fault+"/"+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					version, away := "1", testenv.Size(2*convergeTime, time.Minute)
					options := fixture.Repairing(t, func(config *raft.Config) {
						fixture.Comparing(config)
						config.ApplicationVersion, config.ScrubInterval = version, time.Hour
					})
					options.Machine, options.Ended = fixture.NewSumming, fixture.MayDiverge
					c := fixture.StartFilled(t, 3, options)
					if fault != "damaged" {
						c.InjectFlaw("a")
					}
					c.MakeLeader("b")
					c.Stop("c")
					if fault == "unverified" {
						version = "2"
						c.Restart("a")
					}
					c.Propose("b", strings.Repeat("x", 900<<10))
					c.Propose("b", strings.Repeat("y", 900<<10))
					c.ProposeMany("b", 100, 5)
					fixture.Idle(time.Minute)
					c.TakeSnapshot("a")
					c.TakeSnapshot("b")
					if fault == "damaged" {
						c.Corrupt("a", fixture.SnapshotFiles, "command 7")
						away = time.Second
					}
					c.Network.Bandwidth("", "c", 64<<10)
					c.Start("c")
					time.Sleep(time.Second)
					change.Force = true // although neither of the others can serve
					_, err := c.Node("b").ChangeMembers(fixture.TimeoutContext(t), 0, change)
					require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
					c.Stop("b")
					time.Sleep(away)
					c.Start("b")

					c.Eventually(5*time.Minute, "c has caught up", func() bool { return slices.Contains(c.Applied("c"), "command 104") })
					time.Sleep(convergeTime)
					c.Propose(c.LeaderOf("a", "c"), "afterwards")
					require.Equal(t, "ac", fixture.Voters(c.Status("c")))
					require.NotContains(t, c.Applied("c"), fixture.Flaw)
				})
			})
		}
	}
}

func TestDivergedLeaderRefusesAChangeThatNeedsItsSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, nil)
		c.TakeSnapshot("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isHandover := message.(*raft.TimeoutNow)
			return raft.Verdict{Drop: isHandover}
		})
		c.InjectFlaw("a")
		changes := votersBecome(c, "ade")
		var err error
		c.Eventually(time.Minute, "a is between two handovers", func() bool {
			_, err = c.Node("a").ChangeMembers(fixture.TimeoutContext(t), 0, changes...)
			return !errors.Is(err, raft.ErrChangeInProgress)
		})
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "d needs a snapshot")

		c.Network.Intercept(nil)
		time.Sleep(convergeTime)
		_, err = c.Node(c.LeaderOf("b", "c")).ChangeMembers(fixture.TimeoutContext(t), 0, changes...)
		require.NoError(t, err)
		awaitNewVoters(c, "ade")
	})
}

// Only a can be elected. The sound b then has its log, and the first commit needs c, which needs a snapshot.
func TestLeaderThatWithholdsItsStateResignsWithoutACommit(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) *fixture.Cluster{
		"it differs": func(t *testing.T) *fixture.Cluster {
			c := fixture.StartCompared(t, 5, nil)
			c.InjectFlaw("a")
			return c
		},
		"it is unverified": func(t *testing.T) *fixture.Cluster { return startWithUnverifiedMember(t, 5) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				c.MakeLeader("e")
				c.Stop("c")
				c.ProposeMany("e", 100, 50)
				c.TakeSnapshot("a")
				c.Network.Cut("e", "b")
				c.Propose("e", "b lacks only this")
				c.Kill("e", "d")
				c.Network.Heal()
				c.Start("c")
				c.Eventually(time.Minute, "c has caught up", func() bool { return slices.Contains(c.Applied("c"), "b lacks only this") })
				c.Propose(c.Leader(), "afterwards")
				require.NotContains(t, c.Applied("c"), fixture.Flaw)
			})
		})
	}
}
