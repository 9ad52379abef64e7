package raft

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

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
// If leadership is lost, or another change is under way when the new member should be promoted, the
// error is an [*OutcomeUnknownError], and the member may stay a learner. Status shows it. Calling
// AddVoter on the leader then continues with this learner, as with any other. If the member is
// removed by another call meanwhile, the error is [ErrUnknownMember].
//
// If a voter with this ID and address exists, AddVoter changes nothing, not even Priority and
// Metadata. It returns nil, or [ErrOtherDisk] if the member does not count because it has lost its
// storage. In that case remove the member, then add it. If the address differs, the error is
// [ErrMemberExists]. [Node.ChangeMembers] lists further errors.
func (n *Node) AddVoter(ctx context.Context, member Member) error {
	_, err := n.changeAnywhere(ctx, ForwardAddVoter, about(member))
	return err
}

// addVoter is AddVoter on the leader.
func (n *Node) addVoter(ctx context.Context, member Member) error {
	member.Role = Learner
	present, known := n.member(member.ID)
	switch {
	case known && present.Address != member.Address:
		return fmt.Errorf("%w: %s, at %s", ErrMemberExists, member.ID, present.Address)
	case known && present.Role == Voter && member.ID == n.config.ID:
		return nil
	case known && present.Role == Voter:
		return n.awaitMember(ctx, member.ID, diskKnown)
	case !known:
		if err := n.addNewcomer(ctx, member); n.turnsOutToExist(member.ID, err) {
			return n.addVoter(ctx, member)
		} else if err != nil {
			return err
		}
	}
	err := n.awaitMember(ctx, member.ID, caughtUp)
	if err == nil {
		member.Role = Voter
		_, err = n.changeMembers(ctx, 0, []MemberChange{{Kind: ChangeUpdate, Member: member}})
	}
	if err == nil || known {
		return err
	}
	return n.notPromoted(ctx, member.ID, err)
}

// addNewcomer adds the learner that AddVoter promotes. If ctx ends while the entry is in the log, it
// waits for the commit and removes the learner.
func (n *Node) addNewcomer(ctx context.Context, member Member) error {
	outcome := make(chan error, 1)
	_, err := n.changeAndNotify(ctx, 0, []MemberChange{{Kind: ChangeAdd, Member: member}}, func(err error) { outcome <- err })
	if ctx.Err() == nil || !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	select {
	case failure := <-outcome:
		if failure == nil {
			return n.removeNewcomer(member.ID, err)
		}
	case <-time.After(10 * n.config.ElectionTimeout):
	}
	return err
}

// notPromoted handles the error that kept a new learner from becoming a voter. The learner was
// added, so the error it returns never matches ErrNotAccepted.
func (n *Node) notPromoted(ctx context.Context, id NodeID, err error) error {
	switch {
	case errors.Is(err, ErrOutcomeUnknown), errors.Is(err, ErrUnknownMember):
		return err
	case ctx.Err() != nil:
		return n.removeNewcomer(id, contextError(ctx))
	case errors.Is(err, ErrCannotFollow), errors.Is(err, ErrOtherDisk), errors.Is(err, ErrInvalidChange):
		return n.removeNewcomer(id, err)
	default: // leadership was lost, or another change is under way
		return &OutcomeUnknownError{Cause: err}
	}
}

// awaitMember waits until a member has reached a goal, or cannot.
func (n *Node) awaitMember(ctx context.Context, id NodeID, goal memberGoal) error {
	_, err, _ := n.awaitIndex(ctx, func(done done) any { return catchUpWanted{id, done, goal} })
	return err
}

// removeNewcomer removes a new member that did not become a voter because of err.
func (n *Node) removeNewcomer(id NodeID, err error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*n.config.ElectionTimeout)
	defer cancel()
	if _, removeErr := n.changeMembers(ctx, 0, []MemberChange{{Kind: ChangeRemove, Member: Member{ID: id}}}); removeErr != nil {
		return &OutcomeUnknownError{Cause: fmt.Errorf("%w; it is still a learner: %v", err, removeErr)}
	}
	return err
}

// turnsOutToExist reports whether an addition has failed because the member exists. [Node.member] did not
// show it if the configuration was not committed yet, so the call has to look again.
func (n *Node) turnsOutToExist(id NodeID, err error) bool {
	return errors.Is(err, ErrMemberExists) && slices.ContainsFunc(n.Status().Members, func(m Member) bool { return m.ID == id })
}

// member returns the member with an id if this node leads and its configuration is committed.
// Otherwise the members might be rolled back, and a call that finds nothing to do would promise too
// much.
func (n *Node) member(id NodeID) (Member, bool) {
	s := n.Status()
	if s.Role != Leader || s.ConfigurationIndex > s.CommitIndex {
		return Member{}, false
	}
	return configuration{members: s.Members}.member(id)
}

// EnsureMember makes a node a member as given, whatever it is before: it adds the node, records its
// new address, promotes or demotes it, or replaces its lost disk. It changes nothing if nothing
// differs, so it may be repeated. It works on any member, without Config.ForwardAll too. A zero Role, Priority
// or Metadata keeps what the member has. A new member is a [Voter] by default. If it cannot be promoted
// yet, it stays a learner, and the error says why.
//
// A node that is added, or whose disk is replaced, must be running with Config.Join. A disk is only
// replaced if the member answers with another one and the disk that the cluster knows has been
// silent for two election timeouts. The member is removed and added again then. If the voters that
// still count would be no majority, the error matches [ErrInvalidChange].
//
// For other errors see [Node.AddVoter] and [Node.ChangeMembers]. If something may have changed before
// one of them, the error is an [*OutcomeUnknownError] with that cause.
func (n *Node) EnsureMember(ctx context.Context, member Member) error {
	wanted, changed := member, false
	before, err := n.lookUpConfirmed(ctx, member.ID)
	if err != nil {
		return err
	}
	for {
		leadership, err := n.WaitForLeader(ctx)
		switch {
		case err != nil:
		case leadership.IsSelf:
			err = n.ensureMember(ctx, wanted)
		default:
			_, err = n.forwardChange(ctx, leadership.Leader, ForwardEnsureMember, about(wanted))
		}
		changed = changed || errors.Is(err, ErrOutcomeUnknown)
		switch {
		case mayRepeat(err) && n.pause(ctx, n.config.HeartbeatInterval):
			if changed && wanted.Role == 0 {
				wanted.Role = n.roleToRestore(ctx, member.ID, before)
			}
		case mayRepeat(err) && ctx.Err() != nil && !changed:
			return leftQueue(ctx)
		case changed:
			return afterChange(err)
		default:
			return err
		}
	}
}

// roleToRestore returns the role for a member that an interrupted call may have added as a learner.
// It returns 0 if the member was not added since before, so that a demotion by another call stays.
func (n *Node) roleToRestore(ctx context.Context, id NodeID, before knownMember) MemberRole {
	if present, _ := n.lookUpConfirmed(ctx, id); present.ID != "" && present.added == before.added {
		return 0
	}
	return cmp.Or(before.Role, before.vacancy.Role, Voter)
}

// lookUpConfirmed is lookUp once this node has all that was committed before the call.
func (n *Node) lookUpConfirmed(ctx context.Context, id NodeID) (knownMember, error) {
	for {
		var found knownMember
		_, err := n.Read(ctx, ReadOptions{Level: ReadConfirmed})
		if err == nil {
			found, err = n.lookUp(ctx, id)
		}
		switch {
		case ctx.Err() != nil:
			return knownMember{}, leftQueue(ctx)
		case err == nil, errors.Is(err, ErrStopped):
			return found, err
		}
		n.pause(ctx, n.config.HeartbeatInterval)
	}
}

// afterChange returns the error of a call that has changed something before it failed.
func afterChange(err error) error {
	if err == nil || errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return &OutcomeUnknownError{Cause: err}
}

// lookUpSettled is lookUp on a leader whose configuration is committed.
func (n *Node) lookUpSettled(ctx context.Context, id NodeID) (knownMember, error) {
	found, err := n.lookUp(ctx, id)
	switch {
	case ctx.Err() != nil:
		err = leftQueue(ctx)
	case err != nil:
	case !found.isLeader:
		err = &NotLeaderError{}
	case !found.isSettled:
		err = fmt.Errorf("%w: the configuration of entry %d is not committed yet", ErrChangeInProgress, found.index)
	}
	return found, err
}

// ensureMember is EnsureMember on the leader.
func (n *Node) ensureMember(ctx context.Context, member Member) error {
	present, err := n.lookUpSettled(ctx, member.ID)
	if err != nil {
		return err
	}
	if present.ID == "" {
		return n.addAs(ctx, member)
	}
	wanted := present.with(member)
	isAt := member.ID == n.config.ID || wanted.Address == present.Address
	if !isAt && n.awaitMember(ctx, member.ID, diskGone) == nil {
		isAt = true // the known disk is silent, so the new address has no second process
		disk, err := n.diskAt(ctx, wanted)
		if err != nil {
			return err
		}
		if disk > 0 && disksDiffer(present.disk, disk) { // no update first: the log may have another lost member at that address
			return n.replaceDisk(ctx, present, member)
		}
	}
	update := member
	if update.Role == Voter {
		update.Role = 0 // a learner has to catch up first
	}
	differs := !present.equals(present.with(update))
	if differs {
		err = n.amend(ctx, ChangeUpdate, present, update)
	}
	if err != nil || member.ID == n.config.ID {
		return err
	}
	err = n.awaitMember(ctx, member.ID, diskKnown)
	switch {
	case errors.Is(err, ErrOtherDisk) && isAt:
		err = n.replaceDisk(ctx, present, member)
	case errors.Is(err, ErrOtherDisk): // the member is still where it was
		err = cmp.Or(afterChange(n.amend(ctx, ChangeUpdate, present, Member{Address: present.Address})), err)
		update.Address = ""
		differs = !present.equals(present.with(update))
	case err == nil && wanted.Role < present.Role:
		err = n.promote(ctx, present)
	}
	if differs {
		return afterChange(err)
	}
	return err
}

// amend changes a member, unless it was removed or replaced since it was looked up. Only the fields
// that are set in update change, so what other calls have changed meanwhile stays.
func (n *Node) amend(ctx context.Context, kind ChangeKind, was knownMember, update Member) error {
	for {
		present, err := n.lookUpSettled(ctx, was.ID)
		if err != nil {
			return err
		}
		if present.ID == "" || present.added > was.index {
			return fmt.Errorf("%w: %s was removed or replaced meanwhile", ErrChangeInProgress, was.ID)
		}
		_, err = n.changeMembers(ctx, present.index, []MemberChange{{Kind: kind, Member: present.with(update)}})
		if !errors.As(err, new(*ConfigurationMismatchError)) {
			return err
		}
	}
}

// promote makes a learner a voter once it has caught up.
func (n *Node) promote(ctx context.Context, learner knownMember) error {
	if err := n.awaitMember(ctx, learner.ID, caughtUp); err != nil {
		return err
	}
	return n.amend(ctx, ChangeUpdate, learner, Member{Role: Voter})
}

// diskAt returns the disk of the node at the address of member, or 0 if none answers for its id. The
// error matches ErrWrongCluster if the node is configured for another cluster.
func (n *Node) diskAt(ctx context.Context, member Member) (uint64, error) {
	disk, err, _ := n.awaitIndex(ctx, func(done done) any { return diskWanted{member, done} })
	return uint64(disk), err
}

// replaceDisk removes a member that has lost its disk and adds it again, unless that disk still answers.
func (n *Node) replaceDisk(ctx context.Context, present knownMember, member Member) error {
	if err := n.awaitMember(ctx, member.ID, diskGone); err != nil {
		return err
	}
	if _, err := n.diskAt(ctx, present.with(member)); err != nil {
		return err
	}
	if err := n.amend(ctx, changeVacate, present, Member{}); err != nil {
		return err
	}
	return afterChange(n.addAs(ctx, member))
}

// addAs adds a member. Fields that are not set come from its vacancy, and the default role is Voter.
// Unlike AddVoter it keeps a learner that cannot be promoted yet, because a node that asks to join
// would stop if it was removed.
func (n *Node) addAs(ctx context.Context, member Member) error {
	found, err := n.lookUpSettled(ctx, member.ID)
	if err != nil {
		return err
	}
	member = Member{ID: member.ID}.with(found.vacancy).with(member)
	changes := []MemberChange{{Kind: ChangeAdd, Member: member.with(Member{Role: Learner})}}
	var expected Index
	if found.vacancy.ID != "" {
		expected = found.index // an operator may remove the vacancy while the node is asked for its disk
	}
	if own, _ := n.self(); own.Address == member.Address { // this leader may have moved away from there
		expected, changes = found.index, append(changes, MemberChange{Kind: ChangeUpdate, Member: own.with(Member{Address: n.config.Address})})
	}
	added, err := n.changeMembers(ctx, expected, changes)
	if errors.Is(err, ErrMemberExists) || errors.As(err, new(*ConfigurationMismatchError)) {
		return fmt.Errorf("%w: the members changed before %s was added", ErrChangeInProgress, member.ID)
	}
	if err != nil || member.Role == Learner {
		return err
	}
	return afterChange(n.promote(ctx, knownMember{Member: member, index: added}))
}

// AddLearner adds a member that receives the log but does not count in elections and commits. The
// node must be running with Config.Join, as for [Node.AddVoter]. AddLearner returns once the change
// is committed, and the learner catches up afterwards. It ignores the Role of member.
//
// If a learner with this ID and address exists, AddLearner changes nothing, and returns nil or
// [ErrOtherDisk] as AddVoter does. [Node.ChangeMembers] lists further errors.
func (n *Node) AddLearner(ctx context.Context, member Member) error {
	_, err := n.changeAnywhere(ctx, ForwardAddLearner, about(member))
	return err
}

// addLearner is AddLearner on the leader.
func (n *Node) addLearner(ctx context.Context, member Member) error {
	member.Role = Learner
	present, known := n.member(member.ID)
	if known && present.Role == Learner && present.Address == member.Address {
		return n.awaitMember(ctx, member.ID, diskKnown)
	}
	_, err := n.changeMembers(ctx, 0, []MemberChange{{Kind: ChangeAdd, Member: member}})
	if !known && n.turnsOutToExist(member.ID, err) {
		return n.addLearner(ctx, member)
	}
	return err
}

// RemoveMember removes a member, and returns once the change is committed. A leader may remove
// itself: it then hands over leadership. Run returns [ErrRemoved] on a removed member once it
// learns of its removal. If no member has the id, the error is [ErrUnknownMember].
// [Node.ChangeMembers] lists further errors.
func (n *Node) RemoveMember(ctx context.Context, id NodeID) error {
	forwardsToIt := n.config.ForwardAll && id != n.config.ID && id == n.Status().Leader
	_, err := n.ChangeMembers(ctx, 0, MemberChange{Kind: ChangeRemove, Member: Member{ID: id}})
	switch {
	case !n.config.ForwardAll || !errors.Is(err, ErrOutcomeUnknown):
	case forwardsToIt && n.isRemoved(ctx, id): // the leader stopped before its answer left
		return nil
	case id == n.config.ID && errors.Is(n.Err(), ErrRemoved): // this node stopped before it arrived
		return nil
	}
	return err
}

// isRemoved reports whether a leader confirms, within 10 election timeouts, that no member has the id.
func (n *Node) isRemoved(ctx context.Context, id NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*n.config.ElectionTimeout)
	defer cancel()
	found, err := n.lookUpConfirmed(ctx, id)
	return err == nil && found.isSettled && found.ID == "" && found.vacancy.ID == ""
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
// The error is [ErrInvalidChange] if the voters that the leader reaches would not be a majority
// after the change. The same holds for a new voter while another voter has been dead for 10
// election timeouts, if the next failure would then stop the cluster. To make such a change anyway,
// set Force in it.
//
// expected is the index of the configuration that the changes are based on, as Status shows it, or
// 0 for any. If another one is in force, the error is a [*ConfigurationMismatchError].
// [ErrChangeInProgress] means that another change or a repair is under way. [ErrMemberExists],
// [ErrUnknownMember] and [ErrInvalidChange] mean that these changes are wrong, and
// [*NotLeaderError] that another node leads. After all of these errors nothing has changed.
//
// The error is an [*OutcomeUnknownError] if ctx ends or leadership is lost while the change is
// under way. Status then shows what became of it.
func (n *Node) ChangeMembers(ctx context.Context, expected Index, changes ...MemberChange) (Index, error) {
	return n.changeAnywhere(ctx, ForwardChangeMembers, memberCall{expected: expected, changes: changes})
}

// changeMembers is ChangeMembers on the leader.
func (n *Node) changeMembers(ctx context.Context, expected Index, changes []MemberChange) (Index, error) {
	return n.changeAndNotify(ctx, expected, changes, func(error) {})
}

// changeAndNotify is changeMembers. The event loop also passes the outcome to notify, even after ctx
// has ended.
func (n *Node) changeAndNotify(ctx context.Context, expected Index, changes []MemberChange, notify func(error)) (Index, error) {
	if ctx.Err() != nil {
		return 0, leftQueue(ctx)
	}
	copies := make([]MemberChange, len(changes))
	addresses := n.addressesAfter(changes)
	for i, change := range changes {
		if err := checkAddress(n.transport, change.Member.Address, addresses); err != nil && change.Kind != ChangeRemove {
			return 0, fmt.Errorf("%w: %s: %w", ErrInvalidChange, change.Member.ID, err)
		}
		change.Member.Metadata = bytes.Clone(change.Member.Metadata)
		copies[i] = change
	}
	index, err, inTime := n.awaitIndex(ctx, func(done done) any {
		return changeWanted{expected, copies, func(index Index, err error) { notify(err); done(index, err) }}
	})
	if !inTime {
		n.replica.inbox.post(changeCancelled{copies})
		return 0, &OutcomeUnknownError{Cause: err}
	}
	return index, err
}

// addressesAfter returns the addresses of the members that result from changes.
func (n *Node) addressesAfter(changes []MemberChange) (addresses []string) {
	if dialsAddresses(n.transport) == nil {
		return nil
	}
	for _, change := range changes {
		if change.Kind != ChangeRemove {
			addresses = append(addresses, change.Member.Address)
		}
	}
	for _, m := range n.Status().Members {
		if !slices.ContainsFunc(changes, func(change MemberChange) bool { return change.Member.ID == m.ID }) {
			addresses = append(addresses, m.Address)
		}
	}
	return addresses
}
