package raft_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Histories that continue the same log: restores of one backup, and recoveries of several survivors.

func (c *cluster) backupAt(id raft.NodeID) []byte {
	var backup bytes.Buffer
	_, err := c.node(id).Backup(c.t.Context(), &backup)
	require.NoError(c.t, err)
	return backup.Bytes()
}

// sessionCommand is the one command of a session, with its result.
type sessionCommand struct {
	place  raft.SessionPlace
	result raft.Result
}

func (c *cluster) proposeInNewSession(id raft.NodeID) sessionCommand {
	place := raft.SessionPlace{Session: c.session(id).ID(), Sequence: 1, FirstAwaited: 1}
	result, err := c.node(id).ProposeInSession(timeoutContext(c.t), place, []byte("visit"))
	require.NoError(c.t, err)
	return sessionCommand{place, result}
}

func (c *cluster) requireKept(id raft.NodeID, v sessionCommand) {
	c.t.Helper()
	again, err := c.node(id).ProposeInSession(timeoutContext(c.t), v.place, []byte("visit"))
	require.NoError(c.t, err)
	require.Equal(c.t, v.result, again)
}

func (c *cluster) requireLost(id raft.NodeID, v sessionCommand) {
	c.t.Helper()
	committed, err := c.node(id).Resolve(timeoutContext(c.t), v.result.Index, v.result.Term)
	require.NoError(c.t, err)
	require.False(c.t, committed)
	if c.status(id).Term>>32 != v.result.Term>>32 { // two histories draw the same number once in 8191 times
		_, err = c.node(id).ProposeInSession(timeoutContext(c.t), v.place, []byte("visit"))
		require.ErrorIs(c.t, err, raft.ErrSessionExpired)
	}
}

func TestRestoresOfOneBackupShareNothingNew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		kept := c.proposeInNewSession("a")
		backup := c.backupAt("a")
		before := c.proposeInNewSession("a")
		sessions, terms := map[raft.Index]bool{}, map[raft.Term]bool{}
		for range testenv.Size(10, 100) {
			r := startFromBackup(t, bytes.NewReader(backup), "a")
			v := r.proposeInNewSession("a")
			require.False(t, terms[v.result.Term])
			sessions[v.place.Session], terms[v.result.Term] = true, true
			r.requireKept("a", kept)
			r.requireLost("a", before)
			r.stop("a")
			before = v
		}
		require.Greater(t, len(sessions), len(terms)*3/4)
	})
}

func TestSuccessiveRestoresRaiseTermsAndSessionIDs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		visits := []sessionCommand{c.proposeInNewSession("a")}
		for i := range testenv.Size(5, 50) {
			backup := c.backupAt("a")
			c.stop("a")
			c = startFromBackup(t, bytes.NewReader(backup), "a")
			v := c.proposeInNewSession("a")
			require.Greater(t, v.place.Session, visits[i].place.Session)
			require.Greater(t, v.result.Term, visits[i].result.Term)
			visits = append(visits, v)
		}
		for _, v := range visits {
			c.requireKept("a", v)
		}
	})
}

func TestRecoveriesAndARestoreShareNothingNew(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, options)
		kept := c.proposeInNewSession(c.leader())
		c.awaitEqual()
		c.awaitStored()
		backup := c.backupAt("a")
		c.kill(c.ids...)
		var lost []sessionCommand
		check := func(c *cluster, id raft.NodeID) {
			own := c.proposeInNewSession(id)
			for _, v := range lost {
				c.requireLost(id, v)
			}
			c.requireKept(id, kept)
			c.stop(id)
			lost = append(lost, own)
		}
		for _, id := range c.ids {
			_, err := raft.RecoverCluster(c.offlineDir(id), raft.Member{ID: id})
			require.NoError(t, err)
			c.start(id)
			check(c, c.leaderOf(id))
		}
		check(startFromBackup(t, bytes.NewReader(backup), "a"), "a")
	})
}

// The log of an idle cluster never reaches the index of the entry.
func TestEntryOfAnotherHistoryIsResolvedAnywhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		original := startCluster(t, 3, clusterOptions{})
		backup := original.backupAt(original.leader())
		one, other := startFromBackup(t, bytes.NewReader(backup), "a"), startFromBackup(t, bytes.NewReader(backup), "a")
		one.join("b")
		require.NoError(t, one.node("a").AddVoter(timeoutContext(t), newMember("b")))
		for _, pair := range [][2]*cluster{{one, other}, {other, one}, {original, one}} {
			asked, last := pair[0], pair[1].propose("a", "elsewhere")
			for _, id := range asked.ids {
				committed, err := asked.node(id).Resolve(timeoutContext(t), last.Index+100, last.Term)
				require.NoError(t, err)
				require.False(t, committed)
			}
		}
	})
}

func TestLaterTermOfTheOwnHistoryIsAwaited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		original := startCluster(t, 1, clusterOptions{})
		c := startFromBackup(t, bytes.NewReader(original.backupAt("a")), "a")
		for _, id := range []raft.NodeID{"b", "c"} {
			c.join(id)
			require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember(id)))
		}
		_, err := c.node("c").Read(timeoutContext(t), raft.ReadOptions{Level: raft.ReadConfirmed})
		require.NoError(t, err)
		c.network.Partition([]raft.NodeID{"c"}, []raft.NodeID{"a", "b"})
		require.NoError(t, c.node("a").TransferLeadership(timeoutContext(t), "b"))
		last := c.propose("b", "in a later term")
		ctx, cancel := context.WithTimeout(t.Context(), convergeTime)
		defer cancel()
		_, err = c.node("c").Resolve(ctx, last.Index, last.Term)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.network.Heal()
		committed, err := c.node("c").Resolve(timeoutContext(t), last.Index, last.Term)
		require.NoError(t, err)
		require.True(t, committed)
	})
}

// c misses two handovers, from a to b and back. Then a confirms its read, in a term that c does not know.
func TestEntryOfALaterTermOfTheSameLeaderIsAwaited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFromBackup(t, bytes.NewReader(startCluster(t, 1, clusterOptions{}).backupAt("a")), "a")
		c.addVoters("b", "c")
		time.Sleep(convergeTime + heartbeat/2)
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isAnswer := forwardedAnswerIn(message)
			return raft.Verdict{Drop: to == "c" && !isAnswer}
		})
		for _, from := range []raft.NodeID{"a", "b"} {
			require.NoError(t, c.node(from).TransferLeadership(timeoutContext(t), map[raft.NodeID]raft.NodeID{"a": "b", "b": "a"}[from]))
			c.leaderOf("a", "b")
		}
		acknowledged := c.propose("a", "pay")
		c.delayAll(time.Millisecond)
		time.AfterFunc(3*heartbeat, func() { c.network.Intercept(nil) })
		node := c.node("c")
		for _, after := range []time.Duration{heartbeat / 10, heartbeat + heartbeat/2} { // each call gives c a turn
			time.AfterFunc(after, func() { node.Status() })
		}
		committed, err := node.Resolve(timeoutContext(t), acknowledged.Index, acknowledged.Term)
		require.NoError(t, err)
		require.True(t, committed)
	})
}
