// Package reach finds out which peers a node or a host can call, and how fast. Like package core it is a function of state,
// time and events.
//
// Heartbeats show only that small messages get from a leader to its followers and back. So each end also sends its own
// probes, which are large in both directions, and which also go from follower to follower. A host probes once for all
// its groups, so sleeping groups take no part.
//
//   - prober.go: when probes are sent, and what their results mean.
//   - table.go: which links a member of a group needs, and what follows for it.
package reach

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Never is the time that an exchange takes if it does not end.
const Never time.Duration = math.MaxInt64

// Link is what the probes to one peer have shown.
type Link struct {
	Peer    proto.NodeID
	Failure string // why the last round has failed; empty if it has not
	IsLost  bool   // all rounds have failed for a while

	isUnfit    bool // Failure is a finding about a peer that runs
	wasReached bool
	took       time.Duration // the last probe with padding; 0 if that is no measure of the link
	voucher    proto.NodeID  // it reaches the peer, while this end does not
}

// isReached reports whether the peer has answered, and no more than a passing failure has followed.
func (l Link) isReached() bool { return l.wasReached && !l.IsLost }

// Finding returns why the link to a peer that runs is lost, or "".
func (l Link) Finding() string {
	if !l.IsLost || !l.isUnfit {
		return ""
	}
	return l.Failure
}

// Table has the links of one end, sorted by peer.
type Table []Link

// To returns the link to a peer. It is zero if the peer gets no probes.
func (t Table) To(peer proto.NodeID) Link {
	if i, ok := slices.BinarySearchFunc(t, peer, func(l Link, peer proto.NodeID) int { return cmp.Compare(l.Peer, peer) }); ok {
		return t[i]
	}
	return Link{}
}

// Seat is the place of a member in its group.
type Seat struct {
	Self, Leader proto.NodeID
	Voters       proto.Configuration // only its voters count
}

// Needs returns the peers whose links decide whether the member is cut off, sorted. A learner needs its leader. A voter also needs
// a majority without that leader, and takes the voters after itself, so that all get as many probes. Without a leader any voter may
// become one. A leader needs all members, so that it can say what is wrong with them.
func (s Seat) Needs() []proto.NodeID {
	peers := []proto.NodeID{s.Leader}
	switch c := s.Voters; {
	case s.Leader == s.Self:
		for _, m := range c.Members {
			peers = append(peers, m.ID)
		}
	case s.Leader == "":
		peers = slices.Concat(c.Incoming, c.Outgoing)
	case c.Votes(s.Self):
		for _, voters := range [][]proto.NodeID{c.Incoming, c.Outgoing} {
			at := max(0, slices.Index(voters, s.Self))
			ring := slices.DeleteFunc(slices.Concat(voters[at:], voters[:at]), func(id proto.NodeID) bool { return id == s.Leader })
			peers = append(peers, ring[:min(len(voters)/2+1, len(ring))]...)
		}
	}
	slices.Sort(peers)
	return slices.DeleteFunc(slices.Compact(peers), func(id proto.NodeID) bool { return id == s.Self })
}

// Delay returns how long a member needs to exchange [proto.ProbeBytes] with a majority, or Never. It returns 0
// if the transport takes no probes.
func (t Table) Delay(s Seat) time.Duration {
	delay := Never - time.Duration(s.Voters.QuorumValue(func(id proto.NodeID) uint64 {
		if id == s.Self {
			return uint64(Never - 1)
		}
		return uint64(Never - cmp.Or(t.To(id).took, Never))
	}))
	if delay == Never && slices.ContainsFunc(t, func(l Link) bool { return l.Failure == "" && l.wasReached && l.took == 0 }) {
		return 0
	}
	return delay
}

// Differs reports whether a table may lead to other findings than an earlier one. Times do not count, nor do new peers, because
// the groups that bring those are awake.
func (t Table) Differs(earlier Table) bool {
	return slices.ContainsFunc(earlier, func(was Link) bool {
		l := t.To(was.Peer)
		return l.Peer != "" && (l.isReached() != was.isReached() || l.IsLost != was.IsLost || l.voucher != was.voucher || (l.took == 0) != (was.took == 0))
	})
}

// HasLostPeer reports whether any link is lost.
func (t Table) HasLostPeer() bool {
	return slices.ContainsFunc(t, func(l Link) bool { return l.IsLost })
}

// HasLostMajority reports whether the lost links leave a member without a majority.
func (t Table) HasLostMajority(s Seat) bool {
	return t.HasLostPeer() && s.Voters.QuorumValue(func(id proto.NodeID) uint64 { return proto.BoolToUint(!t.To(id).IsLost) }) == 0
}

// CutOff says why a member cannot be counted on, or returns "". A leader needs a majority. A follower needs
// its leader, and a voter also needs a majority without that leader. Voters that are down do not count against it.
func (t Table) CutOff(s Seat) string {
	if s.Leader == "" { // it is not ready anyway, but a finding may say why
		i := slices.IndexFunc(t, func(l Link) bool { return l.Finding() != "" && s.Voters.Votes(l.Peer) })
		if i < 0 {
			return ""
		}
		return fmt.Sprintf("it cannot call %s: %s", t[i].Peer, t[i].Finding())
	}
	if l := t.To(s.Leader); s.Leader != s.Self && !l.isReached() {
		return fmt.Sprintf("it cannot call its leader %s: %s", s.Leader, l.reason())
	}
	hasMajority := s.Leader != s.Self || !t.HasLostMajority(s)
	for _, l := range t {
		switch {
		case l.isReached() || !s.Voters.Votes(l.Peer):
		case !hasMajority:
			return fmt.Sprintf("it cannot call a majority: %s: %s", l.Peer, l.reason())
		case t.hasVoucher(l) && s.Leader != s.Self && s.Voters.Votes(s.Self) && !t.canSpareLeader(s):
			return fmt.Sprintf("it cannot call %s, although %s can: %s", l.Peer, l.voucher, l.reason())
		}
	}
	return ""
}

// hasVoucher reports whether another peer reaches the end of a link. Its word counts while it is reached itself, and again on its return.
func (t Table) hasVoucher(l Link) bool { return t.To(l.voucher).isReached() }

func (t Table) canSpareLeader(s Seat) bool {
	return s.Voters.QuorumValue(func(id proto.NodeID) uint64 { return proto.BoolToUint(id != s.Leader && !t.hasVoucher(t.To(id))) }) == 1
}

func (l Link) reason() string { return cmp.Or(l.Failure, "it has not answered a probe yet") }
