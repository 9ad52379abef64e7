package members_test

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

var failoverRuns = flag.Uint64("failover.runs", 0, "how many clusters run with broken connections; 0: 4, or 20 in the full run")

// The log lines that these tests count.
const (
	givesUp   = "give up on leader"
	campaigns = "start election"
)

// Scenario E16.
func TestKilledLeadersAreReplacedAtOnce(t *testing.T) {
	t.Parallel()
	for _, members := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := startWired(t, members, fixture.Options{})
			leader := c.leaderExcept("")
			for range members / 2 {
				c.disturb((*wire).reset, touching(leader)) // the followers must find it again
				c.clearFaults()
				time.Sleep(electionTimeout)
				killed, before := time.Now(), c.count(campaigns)
				c.Kill(leader)
				leader = c.leaderExcept(leader)
				require.Less(t, time.Since(killed), electionTimeout/10)
				require.Equal(t, before+1, c.count(campaigns))
			}
		})
	}
}

// Scenario E17.
func TestBrokenConnectionsAreNoEvidence(t *testing.T) {
	t.Parallel()
	incoming := func(id raft.NodeID) func(*wire) bool { return func(w *wire) bool { return w.to == id } }
	for name, fault := range map[string]struct {
		happen func(*wire) error
		chosen func(leader raft.NodeID) func(*wire) bool
	}{
		"broken cable":                    {(*wire).unplug, touching},
		"frozen process":                  {(*wire).freeze, touching},
		"proxy that resets":               {(*wire).reset, touching},
		"firewall that drops and refuses": {(*wire).reject, touching},
		"proxy that refuses, for incoming connections only": {(*wire).refuse, incoming},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startWired(t, 3, fixture.Options{})
				leader, before := c.leaderExcept(""), c.count(campaigns)
				c.disturb(fault.happen, fault.chosen(leader))
				time.Sleep(electionTimeout * 55 / 100)
				c.clearFaults()
				time.Sleep(5 * electionTimeout)
				require.Zero(t, c.count(givesUp))
				require.Equal(t, before, c.count(campaigns))
			})
		})
	}
}

// The leader is alive, behind a proxy that makes it look dead.
//
// Scenario E17.
func TestProxyThatRefusesCausesNoStaleRead(t *testing.T) {
	t.Parallel()
	for _, leases := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := startWired(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.LeaseReads = leases }})
			old, began := c.leaderExcept(""), time.Now()
			c.disturb((*wire).refuse, touching(old))
			next := c.leaderExcept(old)
			require.Equal(t, leases, time.Since(began) >= electionTimeout, "only a lease is waited for")
			elections := c.count(campaigns)
			_, err := c.Node(old).ReadIndex(fixture.TimeoutContext(t))
			require.ErrorIs(t, err, raft.ErrNotLeader, "it lacks what %s has committed", next)
			c.clearFaults()
			time.Sleep(5 * electionTimeout)
			require.Equal(t, elections, c.count(campaigns))
		})
	}
}

// No fault lasts for an election timeout, so any election would be one too many.
//
// Scenario E17.
func TestRunsWithBrokenConnectionsHaveNoElection(t *testing.T) {
	t.Parallel()
	for seed := range cmp.Or(*failoverRuns, testenv.Size[uint64](4, 20)) {
		synctest.Test(t, func(t *testing.T) { runWithBrokenConnections(t, seed) })
	}
}

func runWithBrokenConnections(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 17))
	c := startWired(t, 3+2*random.IntN(2), fixture.Options{})
	leader, before := c.leaderExcept(""), c.count(campaigns)
	faults := []func(*wire) error{(*wire).reset, (*wire).closeNear, (*wire).closeFar, (*wire).freeze, (*wire).unplug, (*wire).reject}
	for range 3 {
		spared, direction := c.IDs[random.IntN(len(c.IDs))], random.IntN(4)
		fault := faults[random.IntN(len(faults))]
		if direction < 2 && random.IntN(2) == 0 { // in both directions it would look like a crash
			fault = (*wire).refuse
		}
		c.disturb(fault, func(w *wire) bool {
			return w.from == leader && w.to != spared && direction != 0 || w.to == leader && w.from != spared && direction != 1
		})
		time.Sleep(time.Duration(random.Int64N(int64(electionTimeout / 3))))
		c.clearFaults()
		time.Sleep(electionTimeout)
	}
	require.Zero(t, c.count(givesUp), "seed %d", seed)
	require.Equal(t, before, c.count(campaigns), "seed %d", seed)
}

func TestSessionFollowsANewLeaderWithoutAPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWired(t, 3, fixture.Options{})
		leader := c.leaderExcept("")
		session, err := c.Node(c.lastCandidate(leader)).OpenSession(fixture.TimeoutContext(t))
		require.NoError(t, err)
		synctest.Wait()
		c.disturb((*wire).freeze, touching(leader))
		began := time.Now()
		time.AfterFunc(time.Millisecond, func() { c.disturb((*wire).refuse, touching(leader)) })
		_, err = session.Propose(fixture.TimeoutContext(t), nil)
		require.NoError(t, err)
		require.Less(t, time.Since(began), electionTimeout/10)
	})
}
