package raft

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// Member is a node that takes part in a cluster.
//
// Its fields are:
//
//	ID      NodeID
//	Address string
//	Role    MemberRole // each call that takes a Member says what 0 means
//
//	// Priority is how much the member is preferred as leader. Leadership moves to the voter of the
//	// highest priority among those that can serve. The default is 0.
//	Priority uint8
//
//	// Metadata belongs to the application. All members return it in Status. It has at most 4 KiB.
//	Metadata []byte
type Member = proto.Member

// MemberRole says how a member counts. The numbers are part of the protocol and of the disk format.
type MemberRole = proto.MemberRole

// The roles of members. A Learner receives everything, but counts for no majority (thesis §4.2.1).
// A member is Leaving during a joint phase that removes it. It was a voter, and still counts as one
// of the outgoing configuration (§4.3).
const (
	Voter   MemberRole = proto.Voter
	Learner MemberRole = proto.Learner
	Leaving MemberRole = proto.Leaving
)

// MemberChange is one of the changes that [Node.ChangeMembers] makes together.
//
// Its fields are:
//
//	Kind   ChangeKind
//	Member Member
//
//	// Force makes a leader accept changes that it would refuse because too few of the voters that
//	// it can reach would remain: no majority, or none after one more failure. It is enough to set
//	// it in one of the changes that are made together.
//	Force bool
type MemberChange = proto.MemberChange

// ChangeKind says what a [MemberChange] does.
type ChangeKind = proto.ChangeKind

// The kinds of changes.
const (
	ChangeAdd    ChangeKind = proto.ChangeAdd    // adds a new member
	ChangeUpdate ChangeKind = proto.ChangeUpdate // replaces a member by the given one: promotes it, demotes it, or changes its address
	ChangeRemove ChangeKind = proto.ChangeRemove // removes a member; only the ID of Member counts
)

// Found founds a cluster of nodes that run with Config.Join and without Config.Peers, this node among them. It is for
// programs that learn their peers after the start. A member is a [Voter] by default. Found returns once every
// listed node has durably consented and this node is a member. It does not wait for a leader. A node consents no
// sooner than two election timeouts after its start, so that a cluster that knows it can reach it first.
//
// One caller is enough. Calls with equal lists, in any order, all return nil, also after the cluster has
// changed, restarted or got another name. On a node that knows of its removal the error is [ErrRemoved].
// Of different lists that share a node at most one succeeds, and the others fail with [ErrWrongCluster]. So does
// a list with a node of another cluster, or with a waiting node that has another Config.Cluster.
//
// Found tries until ctx ends. If ctx has no deadline, it gives up after 10 election timeouts with [ErrCannotFollow].
// After an error any list may be tried, on the same storages. An [*OutcomeUnknownError] says that the cluster may
// have been founded: call Found with the same list again. [ErrOtherDisk] means that the cluster exists and a listed node
// has lost its storage, [ErrInvalidChange] that the list is wrong, and [ErrConfig] that this node does not wait.
func (n *Node) Found(ctx context.Context, members ...Member) error {
	members = slices.Clone(members)
	for i := range members {
		members[i].Metadata = bytes.Clone(members[i].Metadata)
	}
	_, err := n.engine.RunProcedure(ctx, procedure.NewFound(members, n.engine.DeadlineOf(ctx) > 0))
	return err
}

// AddVoter adds a member that takes part in elections and commits. Call it on the leader. A node
// with the ID of member must be running with Config.Join. The leader asks it for the identity of
// its disk, which the log records. The new member starts as a learner, is brought up to date in
// rounds, and is promoted once it keeps up (thesis §4.2.1), so it never delays the others. AddVoter
// waits for all of this. It ignores the Role of member.
//
// The error matches [ErrCannotFollow] if the node does not answer for 10 election timeouts or
// cannot keep up, and [ErrWrongCluster] too if it belongs to another cluster. A new member that
// does not become a voter is removed again. This also happens if ctx ends, and AddVoter waits up to
// 10 election timeouts for it. A forwarded call does not wait for that, and the leader knows only
// the deadline of ctx: if ctx is cancelled earlier, the member may still become a voter.
//
// If leadership is lost, the error is an [*OutcomeUnknownError]. The next leader then promotes the
// learner, or removes it if it cannot follow. If another call removes the member meanwhile, the
// error is [ErrUnknownMember], and if one makes it a learner, [ErrInvalidChange].
//
// A learner with this ID and address is promoted, and keeps the Priority and Metadata that member
// does not set. If a voter with this ID and address exists, AddVoter changes nothing. It returns nil,
// or [ErrOtherDisk] if the member does not count because it has lost its storage. In that case call
// [Node.EnsureMember]. If the address differs, the error is [ErrMemberExists].
// [Node.ChangeMembers] lists further errors.
func (n *Node) AddVoter(ctx context.Context, member Member) error {
	return n.callLeader(ctx, ForwardAddVoter, member)
}

// EnsureMember makes a node a member as given, whatever it is before: it adds the node, records its
// new address, promotes or demotes it, or replaces its lost disk. It changes nothing if nothing
// differs, so it may be repeated. It works on any member, without Config.ForwardAll too. A zero Role, Priority
// or Metadata keeps what the member has. A new member is a [Voter] by default.
//
// A member that is to vote but cannot be promoted yet stays a learner, and the error says why. Any leader
// promotes it once that is possible, also after ctx has ended. A call with a zero Role that finds nothing
// else to change waits for such a promotion. If another call removes or demotes an existing member while this one
// is under way, that holds, and this one fails if it wants otherwise.
//
// A node that is added, or whose disk is replaced, must be running with Config.Join. A disk is only
// replaced if the member answers with another one and the disk that the cluster knows has been
// silent for two election timeouts. The member is removed and added again then. If the voters that
// still count would be no majority, the error matches [ErrInvalidChange]. A member that does not
// answer at all is taken to be down with its disk.
//
// For other errors see [Node.AddVoter] and [Node.ChangeMembers]. If something may have changed before
// one of them, the error is an [*OutcomeUnknownError] with that cause.
func (n *Node) EnsureMember(ctx context.Context, member Member) error {
	member.Metadata = bytes.Clone(member.Metadata)
	_, err := n.engine.RunProcedure(ctx, procedure.NewEnsureMember(member, n.engine.DeadlineOf(ctx)))
	return err
}

// AddLearner adds a member that receives the log but does not count in elections and commits. It
// returns once the change is committed, and the learner catches up afterwards. It ignores the Role
// of member.
//
// The node needs Config.Join, but need not run yet. If it does not answer for an election timeout, it is
// added without a disk, and the first node that answers for it becomes that member. Until then it cannot
// be promoted.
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
	_, err := n.engine.RunProcedure(ctx, procedure.NewRemoveMember(id, n.engine.DeadlineOf(ctx)))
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
// Nodes that are added must be running with Config.Join. The leader first asks them for the
// identities of their disks, for up to 10 election timeouts. [ErrCannotFollow] means that one did
// not answer.
//
// A learner that is on its way to a vote goes on if an update sets another address, priority or
// metadata. An update that sets nothing new makes it stay a learner. If a voter is a learner only
// for a repair or a new disk, an update of the first kind needs expected, since it might mean either.
//
// The error is [ErrInvalidChange] if the voters that the leader reaches would not be a majority
// after the change. The same holds for a new voter while another voter has been dead for 10
// election timeouts, if the next failure would then stop the cluster. To make such a change anyway,
// set Force in it.
//
// expected is the index of the configuration that the changes are based on, as Status shows it, or
// 0 for any. If another one is in force, the error is a [*ConfigurationMismatchError].
// [ErrChangeInProgress] means that another change is under way, or the repair of a member that is to
// be changed. [ErrMemberExists], [ErrUnknownMember] and [ErrInvalidChange] mean that these changes
// are wrong, and [*NotLeaderError] that another node leads. After all of these errors nothing has
// changed.
//
// The error is an [*OutcomeUnknownError] if ctx ends or leadership is lost while the change is
// under way. Status then shows what became of it.
func (n *Node) ChangeMembers(ctx context.Context, expected Index, changes ...MemberChange) (Index, error) {
	c := cloneCall(proto.MemberCall{Expected: expected, Changes: changes})
	result, err := n.engine.RunProcedure(ctx, procedure.NewChangeMembers(c, n.engine.DeadlineOf(ctx)))
	if c.Removes(n.config.ID) && n.wasRemovedDuring(err) {
		if last := n.Status(); c.HoldsIn(proto.Configuration{Members: last.Members}) {
			return last.ConfigurationIndex, nil
		}
	}
	return result.Index, err
}

// callLeader makes a call about a member on this node or, with ForwardAll, on the leader.
func (n *Node) callLeader(ctx context.Context, kind ForwardKind, member Member) error {
	_, err := n.engine.RunProcedure(ctx, procedure.NewLeaderCall(kind, cloneCall(proto.NewMemberCall(member)), n.engine.DeadlineOf(ctx)))
	return err
}

// cloneCall returns a call that shares no memory with its caller.
func cloneCall(c proto.MemberCall) proto.MemberCall {
	c.Changes = slices.Clone(c.Changes)
	for i := range c.Changes {
		c.Changes[i].Member.Metadata = bytes.Clone(c.Changes[i].Member.Metadata)
	}
	return c
}
