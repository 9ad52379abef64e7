package raft

import (
	"context"
	"errors"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// Member is a node that takes part in a cluster.
type Member struct {
	ID      NodeID     `json:"id"`
	Address string     `json:"address"`       // where the other members reach it
	Role    MemberRole `json:"role,omitzero"` // each call that takes a Member says what 0 means

	// Priority is how much the member is preferred as leader. Among the voters that can serve, the highest leads.
	Priority uint8 `json:"priority,omitempty"`

	// Metadata belongs to the application, and all members return it in Status. At most 4 KiB.
	Metadata []byte `json:"metadata,omitempty"`

	// Witness reports the member's Config.Witness. Calls that take a Member ignore it.
	Witness bool `json:"witness,omitempty"`
}

// MemberRole says how a member counts.
type MemberRole = proto.MemberRole

// The roles of members. A Learner receives everything, but counts in no majority (thesis §4.2.1). A voter is Leaving
// during the joint phase that removes it, and still counts until that ends (§4.3).
const (
	Voter   MemberRole = proto.Voter
	Learner MemberRole = proto.Learner
	Leaving MemberRole = proto.Leaving
)

// MemberChange is one of the changes that [Node.ChangeMembers] makes together.
type MemberChange struct {
	Kind   ChangeKind
	Member Member // as it is to be

	// Force, in any one of the changes, lets them leave too few reachable voters. The cluster may then stop.
	Force bool
}

// ChangeKind says what a [MemberChange] does.
type ChangeKind = proto.ChangeKind

// The kinds of changes.
const (
	ChangeAdd    ChangeKind = proto.ChangeAdd
	ChangeUpdate ChangeKind = proto.ChangeUpdate // replaces a member by the given one: promotes it, demotes it, or changes its address
	ChangeRemove ChangeKind = proto.ChangeRemove // removes a member; only the ID of Member counts
)

// Found bootstraps a cluster with the given members, which must include this node. A cluster usually bootstraps by
// itself from Config.Peers. Found has two other uses:
//
//   - One of Config.Peers cannot come to the first start. Call Found once, by hand, with the IDs of a majority of
//     Peers. The others join when they start.
//   - A program discovers its peers after its start. Each listed node must run with Config.Join and without
//     Config.Peers. A member is a [Voter] by default.
//
// Found returns once every listed node has consented, which a node does no sooner than 2 s by default (4 election
// timeouts) after its start. Calls with the same members all return nil, at any later time. Of different lists that
// share a node, at most one succeeds. After an error any list may be tried. The errors are:
//
//   - [*OutcomeUnknownError]: call Found again with the same list.
//   - [ErrCannotFollow]: ctx has no deadline, and there was no progress for 5 s by default (10 election timeouts).
//   - [ErrWrongCluster]: a listed node belongs to another cluster, or has another Config.Cluster.
//   - [ErrOtherDisk]: the cluster exists, and a listed node has lost its data.
//   - [ErrRemoved]: this node was removed.
//   - [ErrInvalidChange]: the list is invalid, or is no majority of Config.Peers.
//   - [ErrConfig]: this node is not among its Config.Peers.
func (n *Node) Found(ctx context.Context, members ...Member) error {
	_, err := n.replica.RunProcedure(ctx, procedure.NewFound(convertAll(members, Member.internalCopy), n.replica.DeadlineOf(ctx) > 0))
	return err
}

// AddVoter is [Node.EnsureMember] for a new voter, but removes it again if it cannot be promoted. Call it on the
// leader. The node must be running with Config.Join. It starts as a learner, and AddVoter returns once it has caught up
// and is promoted (thesis §4.2.1). The Role of member is ignored. An existing learner at this address is promoted, and
// for an existing voter the call does nothing.
//
// If the node cannot keep up, or is silent for 5 s by default (10 election timeouts), the error matches
// [ErrCannotFollow]. A new member is also removed if ctx ends, which may delay the return by the same time. A forwarded
// call notices only the deadline of ctx, not its cancellation. After an [*OutcomeUnknownError] the next leader promotes
// or removes the learner.
//
// The error matches [ErrMemberExists] if the member has another address, [ErrOtherDisk] if it has lost its data, and
// [ErrWrongCluster] if it belongs to another cluster. It matches [ErrUnknownMember] or [ErrInvalidChange] if another
// call removes or demotes it meanwhile. [Node.ChangeMembers] lists further errors.
func (n *Node) AddVoter(ctx context.Context, member Member) error {
	return n.callLeader(ctx, ForwardAddVoter, member)
}

// EnsureMember makes a node a member as given, whatever it was before. It adds the node, records its new address,
// promotes or demotes it, or replaces its incarnation after it has lost its data. It works on any member, and may be
// repeated. A zero Role, Priority or Metadata keeps the current value. A new member is a [Voter] by default.
//
// A node that is added or has lost its data must be running with Config.Join. If it cannot be promoted yet, it stays a
// learner and the error says why. Any leader promotes it later, even after ctx has ended, unless another call removes
// or demotes it. A member that does not answer is assumed to have its data. An incarnation is replaced once the old one
// has been silent for 1 s by default (2 election timeouts), and only if the other voters are a majority: otherwise the
// error matches [ErrInvalidChange].
//
// [Node.AddVoter] and [Node.ChangeMembers] list further errors. If something may have changed already, the error is the
// cause of an [*OutcomeUnknownError].
func (n *Node) EnsureMember(ctx context.Context, member Member) error {
	_, err := n.replica.RunProcedure(ctx, procedure.NewEnsureMember(member.internalCopy(), n.replica.DeadlineOf(ctx)))
	return err
}

// ReplaceMember gives the role of old, which may be dead, to member in one change, once member has caught up. The
// number of voters stays the same throughout. member must be running with Config.Join, or be a host, and its Role is
// ignored. The call works on any member. It may be repeated, and so returns nil if member is in the cluster and old is
// not. It waits while one of the two is part of another replacement.
//
// If ctx ends once member is a learner, the error is an [*OutcomeUnknownError], and any leader completes the
// replacement. To cancel it, remove member. After [ErrCannotFollow], old stays and a new member is removed again. The
// error matches [ErrUnknownMember] if neither is a member, [ErrMemberExists] if member is a voter or has another address,
// and [ErrInvalidChange] if it is a witness. [Node.ChangeMembers] lists further errors.
func (n *Node) ReplaceMember(ctx context.Context, old NodeID, member Member) error {
	_, err := n.replica.RunProcedure(ctx, procedure.NewReplaceMember(old, member.internalCopy(), n.replica.DeadlineOf(ctx)))
	if old == n.config.ID && errors.Is(err, ErrOutcomeUnknown) && errors.Is(n.Err(), ErrRemoved) {
		last := proto.Configuration{Members: n.engine.Status().Members}
		if last.Slot(old).ID == "" && last.Slot(member.ID).ID != "" {
			return nil
		}
	}
	return err
}

// AddLearner adds a [Learner], and returns once that is committed. Call it on the leader. Unlike with
// [Node.EnsureMember], the node need not be running yet: the first one that answers under that ID and address, with
// Config.Join, becomes the member. For an existing learner at this address the call does nothing, or fails with
// [ErrOtherDisk] if that has lost its data. [Node.ChangeMembers] lists further errors.
func (n *Node) AddLearner(ctx context.Context, member Member) error {
	return n.callLeader(ctx, ForwardAddLearner, member)
}

// RemoveMember removes a member, and returns once that is committed. Call it on the leader, or set Config.ForwardAll. A
// leader may remove itself, and then hands over leadership. The removed node stops with [ErrRemoved].
// [Node.ChangeMembers] lists the errors.
func (n *Node) RemoveMember(ctx context.Context, id NodeID) error {
	_, err := n.replica.RunProcedure(ctx, procedure.NewRemoveMember(id, n.replica.DeadlineOf(ctx)))
	if id == n.config.ID && n.wasRemovedDuring(err) {
		return nil
	}
	return err
}

// wasRemovedDuring reports whether a forwarded call has no answer, and this node has stopped because it was removed.
func (n *Node) wasRemovedDuring(err error) bool {
	return n.config.ForwardAll && errors.Is(err, ErrOutcomeUnknown) && errors.Is(n.Err(), ErrRemoved)
}

// ChangeMembers makes several changes together, all or none, and returns the index of the new configuration once that
// is committed. For one member, [Node.EnsureMember] is simpler. Call it on the leader. expected is the
// Status.ConfigurationIndex on which the changes are based, or 0 for any. A change of more than one voter passes
// through a joint phase, which any leader ends (thesis §4.3).
//
// New nodes must be running with Config.Join. Before a working voter loses its vote, the call waits until the new
// voters and half of all voters have applied the log, and no remaining voter awaits a snapshot. An update that changes
// nothing cancels a learner's pending promotion. An update to Learner needs expected if the member is a learner only
// for its repair or rejoining.
//
// After an [*OutcomeUnknownError], Status shows whether the change took effect. After these errors nothing has changed:
//
//   - [*NotLeaderError], [*ConfigurationMismatchError], [ErrChangeInProgress], [ErrMemberExists] and
//     [ErrUnknownMember].
//   - [ErrCannotFollow]: a new node was silent for 5 s by default (10 election timeouts).
//   - [ErrInvalidChange]: the changes are invalid, or the reachable voters would be no majority. A new voter is also
//     refused if another has been silent for that time and the next failure would stop the cluster. See
//     MemberChange.Force.
func (n *Node) ChangeMembers(ctx context.Context, expected Index, changes ...MemberChange) (Index, error) {
	c := proto.MemberCall{Expected: expected, Changes: convertAll(changes, MemberChange.internalCopy)}
	result, err := n.replica.RunProcedure(ctx, procedure.NewChangeMembers(c, n.replica.DeadlineOf(ctx)))
	if c.Removes(n.config.ID) && n.wasRemovedDuring(err) {
		if last := n.engine.Status(); c.HoldsIn(proto.Configuration{Members: last.Members}) {
			return last.ConfigurationIndex, nil
		}
	}
	return result.Index, err
}

// callLeader makes a call about a member on this node or, with ForwardAll, on the leader.
func (n *Node) callLeader(ctx context.Context, kind ForwardKind, member Member) error {
	_, err := n.replica.RunProcedure(ctx, procedure.NewLeaderCall(kind, proto.NewMemberCall(member.internalCopy()), n.replica.DeadlineOf(ctx)))
	return err
}
