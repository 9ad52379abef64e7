package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/sleep"
	proto "github.com/raft/raft/internal/proto"
)

// agreeToSleep waits until a leader offers sleep to a follower, and agrees in its place.
func (r *rig) agreeToSleep(leader, follower proto.NodeID) {
	isOffered := false
	r.watch = func(n *rigNode, _ []core.Event, w Work) {
		isOffered = isOffered || n.id == leader && len(w.Notices) > 0
	}
	r.passUntil(2*electionTimeout, "an offer of sleep", func() bool { return isOffered })
	r.do(leader, sleep.NoticeReceived{Peer: follower, Link: 1, Term: r.core(leader).Term(), Offer: 1, Sleeps: true})
}

// A sleeper has no alarm that could be late, so it gets no ProcessPaused.
func TestPausedSleeperRemovesNoLivingLearner(t *testing.T) {
	r := newRig(t, "a")
	r.tuneDriver = func(s *Settings) { s.RemoveDeadAfter = 20 * electionTimeout }
	r.addJoiners("b")
	r.startAll()
	r.elect("a")
	r.change("a", 0, r.addsLearner("b"))
	r.pass(electionTimeout)
	members, d := r.membersOf("a"), r.node("a").driver
	d.SeeHost(part.Host{Links: &proto.Links{Out: []proto.Link{{Peer: "b", ID: 1, HeardAt: r.now}}}})
	r.agreeToSleep("a", "b")
	require.Equal(t, core.Never, d.Deadline())

	r.now += 30 * electionTimeout
	r.do("a")
	require.Equal(t, members, r.membersOf("a"))

	d.SeeHost(part.Host{Links: &proto.Links{Out: []proto.Link{{Peer: "b", IsAbsent: true}}}})
	r.do("a")
	r.now += 20 * electionTimeout
	r.do("a")
	require.Equal(t, "a", r.membersOf("a"), "silence after the pause counts")
}

func TestLeaderOfABusyHostLeavesAHostThatIsDownToThePulses(t *testing.T) {
	r := withJoiners(t, "a", "b")
	r.change("a", 0, r.addsLearner("b"))
	d := r.driver("a")
	links := &proto.Links{Out: []proto.Link{{Peer: "b", IsAbsent: true, HeardAt: r.now}}, Period: 2 * heartbeatInterval}
	d.SeeHost(part.Host{Links: links})
	d.Allow(busyAllowance)
	r.crash("b")
	r.pass(2 * heartbeatInterval)
	require.NotEmpty(t, r.core("a").Peer("b").LastError())

	sent := 0
	r.watch = func(_ *rigNode, _ []core.Event, w Work) { sent += len(w.Requests) }
	for range 3 * electionTimeout / heartbeatInterval {
		r.propose("a", "x")
		r.pass(heartbeatInterval)
	}
	require.InDelta(t, 3, sent, 1, "a heartbeat in each election timeout, and no entries")

	r.restart("b")
	links.Out[0] = proto.Link{Peer: "b", ID: 2, HeardAt: r.now + 1}
	r.propose("a", "x")
	r.pass(2 * heartbeatInterval)
	r.requireEqual()
}
