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

// MemberRole says how a member counts. The numbers are part of the protocol and of the disk format.
type MemberRole = proto.MemberRole

// The roles of members. A Learner receives everything, but counts in no majority (thesis §4.2.1). A voter is
// Leaving during the joint phase that removes it, and still counts as a voter of the old configuration (§4.3).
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
	ChangeAdd    ChangeKind = proto.ChangeAdd    // adds a new member
	ChangeUpdate ChangeKind = proto.ChangeUpdate // replaces a member by the given one: promotes it, demotes it, or changes its address
	ChangeRemove ChangeKind = proto.ChangeRemove // removes a member; only the ID of Member counts
)

// Found bootstraps a cluster with the given members, which must include this node. It has two uses:
//
//   - One of Config.Peers cannot come to the first start. Call Found once, by hand, with a majority of Peers. Only
//     their IDs are needed. The absent become learners that are meant to vote, and join when they start.
//   - A program discovers its peers after it has started. Each listed node must run with Config.Join and without
//     Config.Peers. A member is a [Voter] by default.
//
// Found returns once every listed node has durably consented and this node is a member. It does not wait for a
// leader. After its start, a node waits 2 s by default (4 election timeouts) before it consents, so that an
// existing cluster that knows the node can reach it first. Found tries until ctx ends. If ctx has no deadline,
// Found gives up with [ErrCannotFollow] after 5 s by default (10 election timeouts) in which no leader has sent it
// entries or a snapshot.
//
// One caller is enough. Calls that list the same members, in any order, all return nil, even after the cluster has
// changed its members, restarted or been renamed. If different lists share a node, at most one of them succeeds.
// After an error any list may be tried, on the same storages.
//
// Other errors are:
//
//   - [*OutcomeUnknownError]: the cluster may have been bootstrapped. Call Found again with the same list.
//   - [ErrWrongCluster]: a different list with one of these nodes has succeeded, a listed node belongs to another
//     cluster, or a listed node that is waiting has another Config.Cluster.
//   - [ErrOtherDisk]: the cluster exists, and a listed node has lost its data. A node of [NewConfig] without Peers
//     first waits 5 s by default, in case it heals.
//   - [ErrRemoved]: this node knows that it was removed.
//   - [ErrInvalidChange]: the list is invalid, or is no majority of Config.Peers.
//   - [ErrConfig]: this node has Config.Peers, and is not among them.
func (n *Node) Found(ctx context.Context, members ...Member) error {
	_, err := n.replica.RunProcedure(ctx, procedure.NewFound(convertAll(members, Member.internalCopy), n.replica.DeadlineOf(ctx) > 0))
	return err
}

// AddVoter adds a member that takes part in elections and commits. Call it on the leader. A node with the ID of
// member must be running with Config.Join. The leader asks that node for its incarnation, and records the answer
// in the log. The new member starts as a learner, is brought up to date in rounds, and is promoted once it keeps
// up (thesis §4.2.1) and has applied the log, so it never delays the others. AddVoter waits for all of this.
// It ignores the Role of member.
//
// If a learner with this ID and address exists, AddVoter promotes it. The learner keeps its Priority and Metadata,
// unless member sets them. If a voter with this ID and address exists, AddVoter changes nothing and returns nil.
// If that voter has lost its data and so does not count, the error is [ErrOtherDisk]: call [Node.EnsureMember]. If
// the existing member has another address, the error is [ErrMemberExists].
//
// The error matches [ErrCannotFollow] if the node cannot keep up, or does not answer for 5 s by default (10
// election timeouts). It also matches [ErrWrongCluster] if the node belongs to another cluster. A new member that
// does not become a voter is removed again.
//
// If ctx ends, the new member is removed too, and AddVoter waits for the removal for up to 5 s by default (10
// election timeouts). A forwarded call does not wait for the removal, and the leader knows only the deadline of
// ctx. So if ctx is cancelled before its deadline, a forwarded call may still make the member a voter.
//
// If leadership is lost, the error is an [*OutcomeUnknownError]. The next leader then promotes the learner, or
// removes it if it cannot follow. If another call removes the member meanwhile, the error is [ErrUnknownMember].
// If another call makes it a learner, the error is [ErrInvalidChange]. [Node.ChangeMembers] lists further errors.
func (n *Node) AddVoter(ctx context.Context, member Member) error {
	return n.callLeader(ctx, ForwardAddVoter, member)
}

// EnsureMember makes a node a member as given, whatever it was before. It adds the node, records its new address,
// promotes or demotes it, or replaces its incarnation after it has lost its data. It changes nothing if nothing
// differs, so it may be repeated. It works on any member, even without Config.ForwardAll. A zero Role, Priority or
// Metadata keeps the member's current value. A new member is a [Voter] by default.
//
// A member that is meant to vote but cannot be promoted yet stays a learner, and the error says why. Any leader
// promotes the member as soon as possible, even after ctx has ended. A call with a zero Role that finds nothing
// else to change waits for such a promotion. If another call removes or demotes an existing member meanwhile, the
// other call prevails, and EnsureMember fails if it asked for something else.
//
// A node that is added, or whose incarnation is replaced, must be running with Config.Join. An incarnation is
// replaced only if the member answers with a new one, and the old one has been silent for 1 s by default (2
// election timeouts). The member is then removed and added again. If the voters that still count would not be a
// majority, the error matches [ErrInvalidChange]. A member that does not answer at all is assumed to be down with
// its data intact.
//
// For other errors see [Node.AddVoter] and [Node.ChangeMembers]. If something may have changed before such an
// error, EnsureMember returns an [*OutcomeUnknownError] with that error as its cause.
func (n *Node) EnsureMember(ctx context.Context, member Member) error {
	_, err := n.replica.RunProcedure(ctx, procedure.NewEnsureMember(member.internalCopy(), n.replica.DeadlineOf(ctx)))
	return err
}

// ReplaceMember gives old's role to member, in one change, once member can serve. old may be dead. Any leader completes it.
//
// member must be running with Config.Join, or be a host. It is a learner until it has caught up, as in [Node.AddVoter], and may
// be one already. Its Role is ignored. The number of voters stays the same throughout. ReplaceMember works on any member, even
// without Config.ForwardAll, and may be repeated: it returns nil if member belongs to the cluster and old does not.
//
// If ctx ends once member is a learner, the error is an [*OutcomeUnknownError], and the replacement goes on. To cancel it,
// remove member. If member cannot keep up or does not answer, the error matches [ErrCannotFollow]: old stays, and a new member
// is removed again. The call waits while one of the two is part of another replacement.
//
// A witness replaces no member: the error matches [ErrInvalidChange].
//
// The error matches [ErrUnknownMember] if old is no member, and [ErrMemberExists] if member is a voter already or has another
// address. [Node.ChangeMembers] lists further errors.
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

// AddLearner adds a member that receives the log but does not count in elections and commits. It
// returns once the change is committed, and the learner catches up afterwards. It ignores the Role
// of member.
//
// The node needs Config.Join, but need not be running yet. If it does not answer for an election timeout, it is
// added without an incarnation. The first node that answers under that ID and address then becomes the member.
// Until then the learner cannot be promoted.
//
// If a learner with this ID and address exists, AddLearner changes nothing, and returns nil or
// [ErrOtherDisk] as AddVoter does. [Node.ChangeMembers] lists further errors.
func (n *Node) AddLearner(ctx context.Context, member Member) error {
	return n.callLeader(ctx, ForwardAddLearner, member)
}

// RemoveMember removes a member, and returns once the change is committed. A leader may remove
// itself: it then hands over leadership. Run returns [ErrRemoved] on a removed member once it
// learns of its removal. If no member has the id, the error is [ErrUnknownMember].
// [Node.ChangeMembers] lists further errors.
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

// ChangeMembers changes the membership, all changes or none. It returns the index of the resulting
// configuration once that is committed. If more than one voter in total is added or removed, the
// cluster passes through a joint phase, in which majorities of both the old and the new voters must
// agree (thesis §4.3). The leader, or its successor, ends this phase by itself. Call ChangeMembers
// on the leader.
//
// Nodes that are added must be running with Config.Join. The leader first asks them for their incarnations, for up
// to 5 s by default (10 election timeouts). [ErrCannotFollow] means that one of them did not answer.
//
// A voter that works keeps its vote until no remaining voter is restoring a snapshot, or is getting its first one, and
// until each new voter, and at least half of all voters, have applied the log. The call waits for that.
//
// expected is the index of the configuration that the changes are based on, as Status.ConfigurationIndex shows it,
// or 0 for any configuration.
//
// After these errors nothing has changed:
//
//   - [*NotLeaderError]: another node leads.
//   - [*ConfigurationMismatchError]: the current configuration is not the expected one.
//   - [ErrChangeInProgress]: another change is under way, or a member that is to be changed is being repaired.
//   - [ErrMemberExists], [ErrUnknownMember] and [ErrInvalidChange]: the changes are invalid.
//
// The error is also ErrInvalidChange if the voters that the leader can reach would not be a majority after the
// change. Likewise, a new voter is refused if another voter is dead and the next failure would stop the cluster. A
// voter counts as dead after 5 s by default (10 election timeouts). To make such a change anyway, set Force in it.
//
// The error is an [*OutcomeUnknownError] if ctx ends or leadership is lost while the change is under way. Status
// then shows whether the change took effect.
//
// A learner that awaits its promotion is still promoted after an update that changes its address, priority or
// metadata. An update that changes nothing cancels the promotion. A voter may be a learner for a while, during a
// repair or the replacement of its incarnation. An update that changes such a member and gives its role as Learner
// needs expected, because it may or may not be meant as a demotion.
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
