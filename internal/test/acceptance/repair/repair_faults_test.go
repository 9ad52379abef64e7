package repair_test

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Repairs during which something else goes wrong.

// damageWhileNeeded damages a node while c is down, so that its pauses between requests grow long.
func damageWhileNeeded(c *fixture.Cluster, id raft.NodeID) {
	c.Stop("c")
	c.Corrupt(id, fixture.LogFiles, "command 7")
	time.Sleep(testenv.Size(30*time.Second, time.Minute))
	c.Start("c")
}

// slowCheck answers for a leader whose files take long to read. The result of that is good for ten
// election timeouts.
type slowCheck struct {
	raft.Transport
	began time.Time
}

func (s *slowCheck) CallForward(ctx context.Context, peer raft.NodeID, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	response, err := s.Transport.CallForward(ctx, peer, r)
	if err == nil && r.Kind == raft.ForwardRepair && response.Code == raft.CodeOK && time.Since(s.began) > convergeTime {
		s.began = time.Now()
		return &raft.ForwardResponse{Code: raft.CodeOverloaded}, nil
	}
	return response, err
}

func TestRepairAsksAgainBeforeTheLeadersCheckIsStale(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		options.Transport = func(inner raft.Transport) raft.Transport { return &slowCheck{Transport: inner} }
		c := fixture.StartFilled(t, 3, options)
		damageWhileNeeded(c, "b")
		c.AwaitRepair(c.Applied("a"), "b")
	})
}

func TestNewDiskIsDamagedToo(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	for _, files := range []string{fixture.LogFiles, "repair"} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartFilled(t, 3, fixture.Repairing(t))
			c.Corrupt("b", fixture.LogFiles, "command 7")
			c.Eventually(time.Minute, "a new disk", func() bool { return c.Status("b").LastIndex == 0 })
			c.Stop("b")
			fixture.FlipAt(t, c.NewestFile("b", files), 30)
			c.Start("b")
			c.AwaitRepair(c.Applied("a"), "b")
			c.AwaitVoters("abc")
		})
	}
}

// A node that has lost an acknowledged write renounces its disk before it asks. The files look whole.
func TestRepairOfALostWriteGoesOnAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		name := c.NewestFile("c", fixture.LogFiles)
		older, err := os.ReadFile(name)
		require.NoError(t, err)
		c.ProposeMany("a", 30, 1)
		c.Kill("c")
		require.NoError(t, os.WriteFile(name, older, 0o600))
		c.Network.Cut("a", "b")
		c.Start("c")
		time.Sleep(3 * heartbeat)
		require.Contains(t, c.Status("c").Reason, "asks a leader to let it rejoin")
		c.Kill("c")
		c.Network.Heal()
		c.Start("c")
		c.AwaitRepair(c.Applied("a"), "c")
		c.AwaitVoters("abc")
	})
}

// beforeServing is a transport that calls a hook in Serve, after its node has checked the storage.
type beforeServing struct {
	raft.Transport
	happen func()
}

func (b beforeServing) Serve(local raft.Local, handler raft.Handler) error {
	b.happen()
	return b.Transport.Serve(local, handler)
}

func TestDamageDuringARestoreIsRepairedAtTheNextStart(t *testing.T) {
	fixture.PlainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, fixture.FrequentSnapshots))
		c.Stop("c")
		c.Options.Transport = func(inner raft.Transport) raft.Transport {
			return beforeServing{inner, func() { c.Corrupt("c", fixture.SnapshotFiles, "command 5") }}
		}
		require.ErrorIs(t, c.Build("c").Node.Run(t.Context()), raft.ErrCorrupt)
		c.Options.Transport = nil
		c.Start("c")
		c.AwaitRepair(c.Applied("a"), "c")
	})
}
