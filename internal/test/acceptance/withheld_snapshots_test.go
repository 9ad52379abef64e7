package raft_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// A majority needs a snapshot that its leader cannot send.

// votersBecome returns the changes that lead from the voters a, b and c to those with these letters, and
// starts the newcomers.
func (c *cluster) votersBecome(letters string) (changes []raft.MemberChange) {
	for _, letter := range "abcdef" {
		switch id, stays := raft.NodeID(letter), strings.ContainsRune(letters, letter); {
		case id <= "c" && !stays:
			changes = append(changes, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: id}})
		case id > "c" && stays:
			c.join(id)
			added := updateTo(id, raft.Voter)
			added.Kind = raft.ChangeAdd
			changes = append(changes, added)
		}
	}
	return changes
}

// awaitNewVoters waits until the members with these letters are the voters and have a command that d accepts.
func (c *cluster) awaitNewVoters(letters string) {
	c.t.Helper()
	c.eventually(5*time.Minute, letters+" are the voters", func() bool {
		s := c.status("d")
		return voters(s) == letters && !slices.ContainsFunc(s.Members, func(m raft.Member) bool { return m.Role == raft.Leaving })
	})
	time.Sleep(convergeTime)
	c.propose(c.leaderOf(c.status("d").Leader), "afterwards")
	c.eventually(time.Minute, "d has the command", func() bool { return slices.Contains(c.applied("d"), "afterwards") })
	require.NotContains(c.t, c.applied("d"), flaw)
}

// startWithSlowSnapshots starts three voters whose state takes half a minute to send.
func startWithSlowSnapshots(t *testing.T) *cluster {
	c := startCompared(t, 3, func(config *raft.Config) { config.SnapshotRate = 64 << 10 })
	c.propose("a", strings.Repeat("x", 900<<10))
	c.propose("a", strings.Repeat("y", 900<<10))
	c.awaitEqual()
	return c
}

// startWithUnverifiedMember starts n voters. a has diverged, compacted its log, and restarted with another version,
// so its state is unverified.
func startWithUnverifiedMember(t *testing.T, n int) *cluster {
	versions := map[raft.NodeID]string{}
	c := startCompared(t, n, func(config *raft.Config) { config.ApplicationVersion = versions[config.ID] })
	c.injectFlaw("a")
	c.takeSnapshot("a")
	versions["a"] = "2"
	c.restart("a")
	time.Sleep(2 * compareEvery)
	return c
}

func TestJointPhaseOutlastsALeaderThatSendsNoSnapshot(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, start := range sample(map[string]func(t *testing.T) *cluster{
		"it learns that it differs": func(t *testing.T) *cluster {
			c := startWithSlowSnapshots(t)
			_, err := c.members["a"].machine.Apply([]byte(flaw))
			require.NoError(t, err)
			c.takeSnapshot("a")
			compared := make(chan struct{}, 1)
			c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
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
		"it is unverified": func(t *testing.T) *cluster {
			c := startWithUnverifiedMember(t, 3)
			c.makeLeader("a")
			return c
		},
		"its snapshot is damaged": func(t *testing.T) *cluster {
			options := repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = time.Hour, 1 })
			options.ended = mayBeRemovedOrWiped
			c := startFilled(t, 3, options)
			c.takeSnapshot("a")
			c.kill("c")
			c.corrupt("a", snapshotFiles, "command 7")
			return c
		},
	}, "it is unverified", "its snapshot is damaged") {
		for _, letters := range firstOf(1, []string{"abde", "ade", "def"}) {
			t.Run(name+"/"+letters, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := start(t)
					changes := c.votersBecome(letters)
					changes[0].Force = true
					_, err := c.node("a").ChangeMembers(timeoutContext(t), 0, changes...)
					require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
					c.awaitNewVoters(letters)
				})
			})
		}
	}
}

// b begins its own departure while c gets a snapshot, and restarts. a is elected by c.
func TestDepartureOutlastsALeaderThatSendsNoSnapshot(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, fault := range firstOf(1, []string{"differs", "unverified", "damaged"}) {
		for how, change := range sample(map[string]raft.MemberChange{
			"removed": {Kind: raft.ChangeRemove, Member: raft.Member{ID: "b"}},
			"demoted": updateTo("b", raft.Learner),
		}, "removed") {
			t.Run(fault+"/"+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					version, away := "1", testenv.Size(2*convergeTime, time.Minute)
					options := repairing(t, func(config *raft.Config) {
						comparing(config)
						config.ApplicationVersion, config.ScrubInterval, config.SnapshotRate = version, time.Hour, 64<<10
					})
					options.machine, options.ended = newSumming, mayDiverge
					c := startFilled(t, 3, options)
					if fault != "damaged" {
						c.injectFlaw("a")
					}
					c.makeLeader("b")
					c.stop("c")
					if fault == "unverified" {
						version = "2"
						c.restart("a")
					}
					c.propose("b", strings.Repeat("x", 900<<10))
					c.propose("b", strings.Repeat("y", 900<<10))
					c.proposeMany("b", 100, 5)
					idle(time.Minute)
					c.takeSnapshot("a")
					c.takeSnapshot("b")
					if fault == "damaged" {
						c.corrupt("a", snapshotFiles, "command 7")
						away = time.Second
					}
					c.start("c")
					time.Sleep(time.Second)
					_, err := c.node("b").ChangeMembers(timeoutContext(t), 0, change)
					require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
					c.stop("b")
					time.Sleep(away)
					c.start("b")

					c.eventually(5*time.Minute, "c has caught up", func() bool { return slices.Contains(c.applied("c"), "command 104") })
					time.Sleep(convergeTime)
					c.propose(c.leaderOf("a", "c"), "afterwards")
					require.Equal(t, "ac", voters(c.status("c")))
					require.NotContains(t, c.applied("c"), flaw)
				})
			})
		}
	}
}

func TestUnverifiedLeaderRefusesAChangeThatNeedsItsSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithUnverifiedMember(t, 3)
		c.makeLeader("a")
		changes := c.votersBecome("ade")
		_, err := c.node("a").ChangeMembers(timeoutContext(t), 0, changes...)
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "d needs a snapshot")

		require.NoError(t, c.node("a").TransferLeadership(timeoutContext(t), "b"))
		_, err = c.node("b").ChangeMembers(timeoutContext(t), 0, changes...)
		require.NoError(t, err)
		c.awaitNewVoters("ade")
	})
}

func TestTransferWhileNewVotersGetTheirSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSlowSnapshots(t)
		c.takeSnapshot("a")
		go c.node("a").ChangeMembers(t.Context(), 0, c.votersBecome("abde")...)
		time.Sleep(time.Second)
		require.ErrorIs(t, c.node("a").TransferLeadership(timeoutContext(t), "c"), raft.ErrTransferFailed)
		require.NoError(t, c.node("a").TransferLeadership(timeoutContext(t), ""))
		require.True(t, c.isLeader("b"), "it stays, and has the log")
		c.awaitNewVoters("abde")
	})
}

// Only a can be elected. The sound b then has its log, and the first commit needs c, which needs a snapshot.
func TestLeaderThatWithholdsItsStateResignsWithoutACommit(t *testing.T) {
	t.Parallel()
	for name, start := range sample(map[string]func(t *testing.T) *cluster{
		"it differs":       func(t *testing.T) *cluster { c := startCompared(t, 5, nil); c.injectFlaw("a"); return c },
		"it is unverified": func(t *testing.T) *cluster { return startWithUnverifiedMember(t, 5) },
	}, "it differs") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				c.makeLeader("e")
				c.stop("c")
				c.proposeMany("e", 100, 50)
				c.takeSnapshot("a")
				c.network.Cut("e", "b")
				c.propose("e", "b lacks only this")
				c.kill("e", "d")
				c.network.Heal()
				c.start("c")
				c.eventually(time.Minute, "c has caught up", func() bool { return slices.Contains(c.applied("c"), "b lacks only this") })
				c.propose(c.leader(), "afterwards")
				require.NotContains(t, c.applied("c"), flaw)
			})
		})
	}
}
