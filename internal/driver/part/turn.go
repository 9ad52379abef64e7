// Package part is what the parts of a driver have in common: the [Turn] that they read, and the values that the driver carries
// from one to another.
package part

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// Turn is what every part may know during a batch of steps. Only the driver assigns its fields. A part adds to [Out], and
// returns all else that it decides.
type Turn struct {
	*core.State
	Now       time.Duration
	Followers []*Follower // one for each progress of the core, in its order

	Applied    proto.Index // after a repair it is ahead of the log for a while
	HoldsCalls bool        // calls wait, because this node is about to lead
	IsAsleep   bool

	Penalty   fitness.Penalty // of this node
	Differing []proto.NodeID  // members whose state is known to differ

	Witness     proto.NodeID // "": there is none
	LastWitness proto.NodeID // that one, or one that was removed, which may still lead

	IsHosted  bool
	Allowance Allowance // zero without a host
	Host      Host      // likewise

	Out
}

// Out is what a turn has for callers, peers and operators.
type Out struct {
	core.Messages
	Outcomes []Outcome
	Notes    core.Notes
}

// Done receives the result of a wait, an index or an error. Every event that a caller waits for embeds it.
type Done func(proto.Index, error)

// Waiter returns d, also as a method of those events.
func (d Done) Waiter() Done { return d }

// Outcome is the result of a wait that has ended.
type Outcome struct {
	Done
	Index proto.Index
	Err   error
}

// End ends a wait with an index or an error.
func (t *Turn) End(done Done, index proto.Index, err error) {
	t.Outcomes = append(t.Outcomes, Outcome{done, index, err})
}

// Ask sends a request that promises nothing. A timeout of 0 is the usual one.
func (t *Turn) Ask(to proto.NodeID, request proto.PeerRequest, timeout time.Duration) {
	t.Requests = append(t.Requests, core.Request{To: to, Message: request, Term: t.Term(), Timeout: timeout})
}

// Answer sends a response that promises nothing, or an error.
func (t *Turn) Answer(respond proto.Responder, response proto.PeerResponse, err error) {
	t.Replies = append(t.Replies, core.Reply{Respond: respond, Response: response, Err: err})
}

// Info records a log line about a rare event: the action, and the fact about a peer that led to it.
func (t *Turn) Info(action string, peer proto.NodeID, format string, args ...any) {
	t.Notes.LogLines = append(t.Notes.LogLines, core.LogLine{Action: action, Peer: peer, Fact: fmt.Sprintf(format, args...), Term: t.Term()})
}

// Warn is like Info, for events that an operator should look at.
func (t *Turn) Warn(action string, peer proto.NodeID, format string, args ...any) {
	t.Info(action, peer, format, args...)
	t.Notes.LogLines[len(t.Notes.LogLines)-1].IsWarning = true
}

// Fail stops the node.
func (t *Turn) Fail(err error) {
	if t.Notes.Failure == nil {
		t.Notes.Failure = err
	}
}

// Leads reports whether this node is the leader, even as a witness.
func (t *Turn) Leads() bool { return t.Role() == proto.Leader }

// Serves reports whether this node leads, and takes the calls that need a leader.
func (t *Turn) Serves() bool { return t.Leads() && !t.IsWitness() }

// ServingLeader returns the leader that callers see. That is none while a witness leads, because it only hands over.
func (t *Turn) ServingLeader() proto.NodeID {
	if leader := t.Leader(); leader != t.LastWitness && (leader != t.ID() || !t.IsWitness()) {
		return leader
	}
	return ""
}

// ServingAddress returns where that leader listens, as it has said or else as the configuration says.
func (t *Turn) ServingAddress() string {
	if t.ServingLeader() == "" {
		return ""
	}
	if t.LeaderAddress() != "" {
		return t.LeaderAddress()
	}
	m, _ := t.Configuration().Member(t.Leader())
	return m.Address
}

// NotLeader returns the error of a call that needs a leader.
func (t *Turn) NotLeader() error {
	return &proto.NotLeaderError{Leader: t.ServingLeader(), Address: t.ServingAddress()}
}

// ErrLeadershipLost is the cause of an unknown outcome if a leader steps down.
var ErrLeadershipLost = errors.New("leadership was lost")

// RefusalOfWitness returns the error of the calls that need a state, or nil if this node has one.
func (t *Turn) RefusalOfWitness() error {
	if !t.IsWitness() {
		return nil
	}
	return fmt.Errorf("%w: ask another member than %s", proto.ErrWitness, t.ID())
}

// Finished returns the last entry that is applied, and on this node's disk.
func (t *Turn) Finished() proto.Index { return min(t.Applied, t.Log().Durable()) }

// SnapshotLimit returns the entry that a snapshot of the present state is to cover. That precedes the pieces of a
// restore, which the log must keep. They have not changed the state. The entry is always applied. For a state
// that lags, the core may have forgotten the configuration, and return a later one.
func (t *Turn) SnapshotLimit() (index proto.Index, isAmidRestore bool) {
	if r := t.RestoreAt(t.Applied); r.IsUnderWay() && r.From <= t.Applied {
		return r.From, true
	}
	return t.Applied, false
}

// StallTime returns for how long a follower may take nothing before it counts as stalled. That covers ten attempts to send a chunk.
func (t *Turn) StallTime() time.Duration {
	return 10 * (2*t.ElectionTimeout() + core.SlowLinkTime(t.Settings().ChunkBytes))
}

// DiskHangs reports whether the write under way has taken that long.
func (t *Turn) DiskHangs(limit time.Duration) bool {
	return (t.IsWriting() || t.Host.Stall > 0) && t.DiskWait() >= limit
}

// DiskWait returns how long the write under way has taken. On a host it may be that of another group.
func (t *Turn) DiskWait() time.Duration {
	if t.IsWriting() {
		return max(t.Now-t.WritingSince(), t.Host.Stall)
	}
	return t.Host.Stall
}

// DescribeStall says how long the disk has hung.
func (t *Turn) DescribeStall() string {
	return fmt.Sprintf("the disk has not answered for %v", t.DiskWait())
}

// Without returns a copy of ids that lacks id.
func Without(ids []proto.NodeID, id proto.NodeID) []proto.NodeID {
	return slices.DeleteFunc(slices.Clone(ids), func(other proto.NodeID) bool { return other == id })
}

// Inviter returns whom an invited node can ask whether it is still wanted, or the zero value.
func (t *Turn) Inviter() proto.Member {
	if t.Settings().Begins != proto.ByInvitation {
		return proto.Member{}
	}
	return proto.Member{ID: t.Learned().Inviter, Address: t.Learned().InviterAddress}
}

// MayBeUnwanted reports whether this node should ask for a dismissal, because its log does not give it the place that it had or was offered.
func (t *Turn) MayBeUnwanted() bool {
	isLeftOut := t.Configuration().Index > 0 && t.Configuration().Slot(t.ID()).ID == ""
	return t.Inviter().ID != "" || isLeftOut && (t.HasBelonged() && !t.IsRemoved() || t.Settings().Begins == proto.ByInvitation)
}
