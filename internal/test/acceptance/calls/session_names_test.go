package calls_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// The ID of a session means one session, in one cluster.

func TestSessionOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := func() *fixture.Cluster {
			return fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
		}
		here, there := start(), start()
		if here.Session("a").ID()>>48 == there.Session("a").ID()>>48 { // by chance
			there = start()
		}
		for _, id := range here.IDs {
			own, foreign := here.Session(id), there.Session(id)
			for own.ID()%(1<<48) != foreign.ID()%(1<<48) {
				if own.ID()%(1<<48) < foreign.ID()%(1<<48) {
					own = here.Session(id)
				} else {
					foreign = there.Session(id)
				}
			}
			first, err := own.Propose(t.Context(), []byte("own"))
			require.NoError(t, err)
			_, err = here.ProposeNth(id, foreign, 1, "foreign")
			require.ErrorIs(t, err, raft.ErrSessionExpired)
			fixture.RequireRefused(t, err)
			require.NoError(t, here.Node(id).CloseSession(t.Context(), foreign.ID()))
			again, err := here.ProposeNth(here.Others(id)[0], own, 1, "own")
			require.NoError(t, err)
			require.Equal(t, first.Index, again.Index)
			require.NoError(t, here.Node(id).CloseSession(t.Context(), own.ID()))
			_, err = own.Propose(t.Context(), []byte("closed"))
			require.ErrorIs(t, err, raft.ErrSessionExpired)
		}
		here.AwaitApplied("own", "own", "own")
	})
}

// requireNeedsTag uses the ID that a cluster of version 0.4.0 gives to the session which it opens at the same index.
func requireNeedsTag(t *testing.T, n *raft.Node, s *raft.Session) {
	t.Helper()
	foreign := s.ID() % (1 << 48)
	_, err := n.ProposeInSession(t.Context(), raft.SessionPlace{Session: foreign, Sequence: 1, FirstAwaited: 1}, []byte("foreign"))
	require.ErrorIs(t, err, raft.ErrSessionExpired)
	fixture.RequireRefused(t, err)
	require.NoError(t, n.CloseSession(t.Context(), foreign))
}

func TestSessionWithATagIsNotReachedWithoutIt(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	options.Configure = fixture.Forwarding
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, options)
		session := c.Session(c.Leader())
		first, err := c.ProposeNth("a", session, 1, "own")
		require.NoError(t, err)
		check := func(c *fixture.Cluster, id raft.NodeID) {
			t.Helper()
			requireNeedsTag(t, c.Node(id), session)
			again, err := c.ProposeNth(id, session, 1, "own")
			require.NoError(t, err)
			require.Equal(t, first.Index, again.Index)
		}
		check(c, "a")

		c.Join("b") // it has to catch up before it can tell
		c.DropEntriesTo("b")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("b")))
		time.AfterFunc(time.Second, func() { c.Network.Intercept(nil) })
		check(c, "b")

		var backup bytes.Buffer
		_, err = c.Node("a").Backup(t.Context(), &backup)
		require.NoError(t, err)
		check(fixture.StartFromBackup(t, &backup, "z"), "z")

		c.Stop("b")
		c.Stop("a")
		_, err = raft.RecoverCluster(c.OfflineDir("a"), fixture.Member("a"))
		require.NoError(t, err)
		c.Start("a")
		check(c, "a")
	})
}

// knowsNoNames answers heartbeats for c as version 0.4.0 does.
type knowsNoNames struct {
	raft.Transport
	isUpdated *atomic.Bool
}

func (k knowsNoNames) CallHeartbeat(ctx context.Context, peer raft.NodeID, request *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	response, err := k.Transport.CallHeartbeat(ctx, peer, request)
	if response != nil && peer == "c" && !k.isUpdated.Load() {
		older := *response
		older.LastKind = raft.EntryWitnessConfiguration
		response = &older
	}
	return response, err
}

func TestSessionIsNamedByItsIndexUntilTheLastUpdate(t *testing.T) {
	fixture.PlainOnly(t, "it wraps the transport of a node")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isUpdated atomic.Bool
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding, Transport: func(inner raft.Transport) raft.Transport {
			return knowsNoNames{inner, &isUpdated}
		}})
		c.MakeLeader("a")
		time.Sleep(time.Second)
		early := c.Session("b")
		require.Equal(t, c.Status("a").LastIndex, early.ID())
		c.Stop("c")
		c.MakeLeader("b")
		require.Less(t, c.Session("b").ID(), raft.Index(1<<48), "the next leader knows of a member that is down")
		c.Restart("a", "b")
		c.Leader()
		time.Sleep(time.Second)
		require.Less(t, c.Session("b").ID(), raft.Index(1<<48), "no member that runs has heard from c")
		isUpdated.Store(true)
		c.Start("c")
		time.Sleep(time.Second)
		late := c.Session("c")
		require.Greater(t, late.ID(), raft.Index(1<<48))
		requireNeedsTag(t, c.Node("c"), late)
		_, err := c.ProposeNth("c", early, 1, "command")
		require.NoError(t, err)

		c.Stop("c")
		c.Restart("a", "b")
		require.Greater(t, c.Session("b").ID(), raft.Index(1<<48), "the log says that the tags have begun")

		isUpdated.Store(false)
		c.Start("c")
		time.Sleep(time.Second)
		for _, s := range []*raft.Session{early, late, c.Session("b")} {
			_, err = c.ProposeNth("a", s, 2, "command")
			require.NoError(t, err)
		}
		require.Less(t, c.Session("b").ID(), raft.Index(1<<48), "c has gone back")
	})
}
