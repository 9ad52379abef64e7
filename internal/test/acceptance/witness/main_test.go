// Package witness_test tests clusters in which one voter has no state. Nodes whose names begin with w are witnesses.
package witness_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

const (
	heartbeat       = fixture.Heartbeat
	electionTimeout = fixture.ElectionTimeout
	convergeTime    = fixture.ConvergeTime
)

func TestMain(m *testing.M) { fixture.Main(m) }

func TestHosted(t *testing.T) {
	fixture.RunHosted(t,
		TestWitnessHandsOverTheEntriesThatOnlyItHas,
	)
}

// cluster remembers the commands that were acknowledged.
type cluster struct {
	*fixture.Cluster
	written []string
}

// withWitnesses makes the nodes whose names begin with w witnesses.
func withWitnesses(options fixture.Options) fixture.Options {
	each := options.Each
	options.Each = func(id raft.NodeID, config *raft.Config) {
		config.Witness = id[0] == 'w'
		if each != nil {
			each(id, config)
		}
	}
	return options
}

// inCluster runs a test with n data members, of which a leads, and the witness w.
func inCluster(t *testing.T, n int, options fixture.Options, test func(*testing.T, *cluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Cluster: fixture.StartCluster(t, n, withWitnesses(options))}
		c.MakeLeader("a")
		c.AddVoters("w")
		test(t, c)
	})
}

func configured(configure func(*raft.Config)) fixture.Options {
	return fixture.Options{Configure: configure}
}

const commandBytes = 32 << 10

func (c *cluster) nextCommand() string {
	return fmt.Sprintf("command %d ", len(c.written)) + strings.Repeat("x", commandBytes)
}

// tryWrite proposes one command.
func (c *cluster) tryWrite(id raft.NodeID) error {
	command := c.nextCommand()
	_, err := c.Node(id).Propose(fixture.TimeoutContext(c.T), []byte(command))
	if err == nil {
		c.written = append(c.written, command)
	}
	return err
}

// write proposes commands of about so many KiB in all.
func (c *cluster) write(id raft.NodeID, kiB int) {
	c.T.Helper()
	for range max(1, kiB<<10/commandBytes) {
		require.NoError(c.T, c.tryWrite(id))
		synctest.Wait()
	}
}

// fill writes until commands are refused for space, and returns how many KiB were taken.
func (c *cluster) fill(id raft.NodeID) (kiB int) {
	c.T.Helper()
	for ; kiB < 8<<10; kiB += commandBytes >> 10 {
		if err := c.tryWrite(id); err != nil {
			require.ErrorIs(c.T, err, raft.ErrDiskFull)
			require.ErrorContains(c.T, err, "witness w is full")
			return kiB
		}
	}
	require.FailNow(c.T, "the witness does not get full")
	return kiB
}

// requireWritten waits until the states of some members have all acknowledged commands.
func (c *cluster) requireWritten(ids ...raft.NodeID) {
	c.T.Helper()
	for _, id := range ids {
		c.Eventually(2*convergeTime, "all commands on "+string(id), func() bool { return slices.Equal(c.written, c.Applied(id)) })
	}
}

// awaitKept waits until the witness keeps less than so many KiB.
func (c *cluster) awaitKept(kiB int) {
	c.T.Helper()
	c.Eventually(2*convergeTime, "a short log on the witness", func() bool {
		s := c.Status("w")
		return s.SnapshotIndex > 0 && s.WitnessBytes < uint64(kiB<<10)
	})
}

func (c *cluster) has(id raft.NodeID, cause raft.Cause) bool {
	return slices.Contains(c.Status(id).Causes, cause)
}

func (c *cluster) change(id raft.NodeID, changes ...raft.MemberChange) error {
	return fixture.Changing(changes...)(fixture.TimeoutContext(c.T), c.Node(id))
}

func (c *cluster) setRole(leader, id raft.NodeID, role raft.MemberRole) error {
	return c.Node(leader).EnsureMember(fixture.TimeoutContext(c.T), raft.Member{ID: id, Role: role})
}

func settle() { time.Sleep(2 * electionTimeout) }
