package snapshots_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Histories that continue the same log: restores of one backup, and recoveries of several survivors.

func backupAt(c *fixture.Cluster, id raft.NodeID) []byte {
	var backup bytes.Buffer
	_, err := c.Node(id).Backup(c.T.Context(), &backup)
	require.NoError(c.T, err)
	return backup.Bytes()
}

// sessionCommand is the one command of a session, with its result.
type sessionCommand struct {
	place  raft.SessionPlace
	result raft.Result
}

func proposeInNewSession(c *fixture.Cluster, id raft.NodeID) sessionCommand {
	place := raft.SessionPlace{Session: c.Session(id).ID(), Sequence: 1, FirstAwaited: 1}
	result, err := c.Node(id).ProposeInSession(fixture.TimeoutContext(c.T), place, []byte("visit"))
	require.NoError(c.T, err)
	return sessionCommand{place, result}
}

func requireKept(c *fixture.Cluster, id raft.NodeID, v sessionCommand) {
	c.T.Helper()
	again, err := c.Node(id).ProposeInSession(fixture.TimeoutContext(c.T), v.place, []byte("visit"))
	require.NoError(c.T, err)
	require.Equal(c.T, v.result, again)
}

func requireLost(c *fixture.Cluster, id raft.NodeID, v sessionCommand) {
	c.T.Helper()
	committed, err := c.Node(id).Resolve(fixture.TimeoutContext(c.T), v.result.Index, v.result.Term)
	require.NoError(c.T, err)
	require.False(c.T, committed)
	if c.Status(id).Term>>32 != v.result.Term>>32 { // two histories draw the same number once in 8191 times
		_, err = c.Node(id).ProposeInSession(fixture.TimeoutContext(c.T), v.place, []byte("visit"))
		require.ErrorIs(c.T, err, raft.ErrSessionExpired)
	}
}

func TestRestoresOfOneBackupShareNothingNew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		kept := proposeInNewSession(c, "a")
		backup := backupAt(c, "a")
		before := proposeInNewSession(c, "a")
		sessions, terms := map[raft.Index]bool{}, map[raft.Term]bool{}
		for range testenv.Size(10, 100) {
			r := fixture.StartFromBackup(t, bytes.NewReader(backup), "a")
			v := proposeInNewSession(r, "a")
			require.False(t, terms[v.result.Term])
			sessions[v.place.Session], terms[v.result.Term] = true, true
			requireKept(r, "a", kept)
			requireLost(r, "a", before)
			r.Stop("a")
			before = v
		}
		require.Greater(t, len(sessions), len(terms)*3/4)
	})
}

func TestRecoveriesAndARestoreShareNothingNew(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, options)
		kept := proposeInNewSession(c, c.Leader())
		c.AwaitEqual()
		c.AwaitStored()
		backup := backupAt(c, "a")
		c.Kill(c.IDs...)
		var lost []sessionCommand
		check := func(c *fixture.Cluster, id raft.NodeID) {
			own := proposeInNewSession(c, id)
			for _, v := range lost {
				requireLost(c, id, v)
			}
			requireKept(c, id, kept)
			c.Stop(id)
			lost = append(lost, own)
		}
		for _, id := range c.IDs {
			_, err := raft.RecoverCluster(c.OfflineDir(id), raft.Member{ID: id})
			require.NoError(t, err)
			c.Start(id)
			check(c, c.LeaderOf(id))
		}
		check(fixture.StartFromBackup(t, bytes.NewReader(backup), "a"), "a")
	})
}

// The log of an idle cluster never reaches the index of the entry.
func TestEntryOfAnotherHistoryIsResolvedAnywhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		original := fixture.StartCluster(t, 3, fixture.Options{})
		backup := backupAt(original, original.Leader())
		one, other := fixture.StartFromBackup(t, bytes.NewReader(backup), "a"), fixture.StartFromBackup(t, bytes.NewReader(backup), "a")
		one.Join("b")
		require.NoError(t, one.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("b")))
		for _, pair := range [][2]*fixture.Cluster{{one, other}, {other, one}, {original, one}} {
			asked, last := pair[0], pair[1].Propose("a", "elsewhere")
			for _, id := range asked.IDs {
				committed, err := asked.Node(id).Resolve(fixture.TimeoutContext(t), last.Index+100, last.Term)
				require.NoError(t, err)
				require.False(t, committed)
			}
		}
	})
}

func TestLaterTermOfTheOwnHistoryIsAwaited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		original := fixture.StartCluster(t, 1, fixture.Options{})
		c := fixture.StartFromBackup(t, bytes.NewReader(backupAt(original, "a")), "a")
		for _, id := range []raft.NodeID{"b", "c"} {
			c.Join(id)
			require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member(id)))
		}
		_, err := c.Node("c").Read(fixture.TimeoutContext(t), raft.ReadOptions{Level: raft.ReadConfirmed})
		require.NoError(t, err)
		c.Network.Partition([]raft.NodeID{"c"}, []raft.NodeID{"a", "b"})
		require.NoError(t, c.Node("a").TransferLeadership(fixture.TimeoutContext(t), "b"))
		last := c.Propose("b", "in a later term")
		ctx, cancel := context.WithTimeout(t.Context(), convergeTime)
		defer cancel()
		_, err = c.Node("c").Resolve(ctx, last.Index, last.Term)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.Network.Heal()
		committed, err := c.Node("c").Resolve(fixture.TimeoutContext(t), last.Index, last.Term)
		require.NoError(t, err)
		require.True(t, committed)
	})
}

// c misses two handovers, from a to b and back. Then a confirms its read, in a term that c does not know.
func TestEntryOfALaterTermOfTheSameLeaderIsAwaited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFromBackup(t, bytes.NewReader(backupAt(fixture.StartCluster(t, 1, fixture.Options{}), "a")), "a")
		c.AddVoters("b", "c")
		time.Sleep(convergeTime + heartbeat/2)
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isAnswer := fixture.ForwardedAnswerIn(message)
			return raft.Verdict{Drop: to == "c" && !isAnswer}
		})
		for _, from := range []raft.NodeID{"a", "b"} {
			require.NoError(t, c.Node(from).TransferLeadership(fixture.TimeoutContext(t), map[raft.NodeID]raft.NodeID{"a": "b", "b": "a"}[from]))
			c.LeaderOf("a", "b")
		}
		acknowledged := c.Propose("a", "pay")
		c.DelayAll(time.Millisecond)
		time.AfterFunc(3*heartbeat, func() { c.Network.Intercept(nil) })
		node := c.Node("c")
		for _, after := range []time.Duration{heartbeat / 10, heartbeat + heartbeat/2} { // each call gives c a turn
			time.AfterFunc(after, func() { node.Status() })
		}
		committed, err := node.Resolve(fixture.TimeoutContext(t), acknowledged.Index, acknowledged.Term)
		require.NoError(t, err)
		require.True(t, committed)
	})
}
