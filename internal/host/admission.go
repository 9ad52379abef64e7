package host

import (
	"errors"
	"fmt"
	iofs "io/fs"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// A host without a replica of a group may only have been started without its directory. The application then still has
// the state, which may be the last copy. So a new replica always opens that state as it is first, which also yields its
// settings, and does not use it. The application discards it once the group has admitted the replica, and has got as far as that
// state. A replica with such a state bootstraps no group. The label records that the discard is due, so a crash cannot
// make the old state pass for the new one's. It also records how far the state reached when the replica joined, because only for
// that state has the group shown that it may replace it.
//
// Only an empty state machine or fs.ErrNotExist shows that there is no state. Any other failure refuses the replica.

// OpenFunc calls HostConfig.Open.
type OpenFunc func(isNew bool) (replica.MachineFuncs, error)

// AskFunc makes the calls of [Tenant.Questions], and returns their errors. Most replicas need no answer, and never call it.
type AskFunc func() []error

// origin says what has started the run of a tenant.
type origin uint8

const (
	byStart    origin = iota // of the host
	byCreate                 // the application
	byCall                   // a leader that counts on an earlier replica
	byAddition               // a leader that adds the host, and counts on no earlier replica
)

// OpenMachine has the application open the state machine, and returns what the replica is to start with. It may block,
// and may call open twice. Or the replica makes the second call later.
func (t *Tenant) OpenMachine(open OpenFunc, ask AskFunc) (replica.MachineFuncs, error) {
	if err := t.CheckActive(); err != nil {
		return replica.MachineFuncs{}, err
	}
	if err := t.checkNotEnded(ask); err != nil {
		return replica.MachineFuncs{}, err
	}
	isNew := t.IsNew()
	if !isNew && !t.label.hasOldState {
		return open(false)
	}
	m, err := open(false)
	if errors.Is(err, iofs.ErrNotExist) {
		return t.openEmpty(open)
	} else if err != nil {
		return m, fmt.Errorf("%w (an earlier state is kept; if there is none, Open without isNew must return an empty state machine, or an error that matches fs.ErrNotExist)", err)
	}
	kept, err := m.Kept()
	if _, last := t.host.stored(t.Group); last == 0 {
		t.label.guarded = kept
	}
	switch {
	case err != nil:
		return m, fmt.Errorf("raft: host %s cannot tell whether it has an earlier state of group %d, and keeps it: repair or delete that state: %w", t.host.settings.ID, t.Group, err)
	case m.IsOfWitness() && t.origin == byCreate && isNew: // it shows nothing about an earlier state, and needs none discarded
		return m, nil
	case kept == 0 && isNew && t.origin != byCall: // the caller may keep the state machine that it finds
		return t.openEmpty(open)
	case kept > 0 && t.isUnknownToOthers(ask):
		return m, fmt.Errorf("%w: host %s does not bootstrap group %d, because %s", proto.ErrOtherDisk, t.host.settings.ID, t.Group, proto.StateWithoutLog(kept))
	case kept > max(t.label.guarded, 1) && t.label.givenUp() != proto.AnyState: // entry 1 is no command
		return m, fmt.Errorf("%w: group %d may lack a state that host %s has found after it had joined: %s", proto.ErrOtherDisk, t.Group, t.host.settings.ID, proto.StateWithoutLog(kept))
	default:
		t.label.hasOldState = true
		return m.Concealed(kept, func() (replica.MachineFuncs, error) { return t.discardOldState(open) }), nil
	}
}

// discardOldState is openEmpty for a replica whose label is on the disk.
func (t *Tenant) discardOldState(open OpenFunc) (replica.MachineFuncs, error) {
	m, err := t.openEmpty(open)
	if err != nil {
		return m, err
	}
	return m, t.writeLabel(t.label, false)
}

// openEmpty has the application discard the state. One that stays would later pass for the replica's own, or for the
// proof that the host's log has lost entries.
func (t *Tenant) openEmpty(open OpenFunc) (replica.MachineFuncs, error) {
	m, err := open(true)
	if err != nil {
		return m, err
	}
	kept, err := m.Kept()
	if kept > 0 {
		err = fmt.Errorf("the state machine has applied entry %d", kept)
	}
	if err != nil {
		return m, fmt.Errorf("raft: on host %s, Open with isNew has not returned an empty state for group %d: %w", t.host.settings.ID, t.Group, err)
	}
	t.label.hasOldState, t.label.guarded = false, 0
	return m, nil
}

// recordLostState keeps what a start has found about the durable state, because a recovery cannot look at that.
func (t *Tenant) recordLostState(isLost bool) error {
	if t.label.lacksState == isLost {
		return nil
	}
	t.label.lacksState = isLost
	return t.writeLabel(t.label, false)
}

// CheckState returns an error if the replica could not start for lack of its durable state.
func (o *Offline) CheckState() error {
	if !o.label.lacksState {
		return nil
	}
	return proto.WithSentinel(errors.New("its state machine had lost its data at the last start; if that is back, start the host once"), proto.ErrNoData)
}

// isUnknownToOthers reports whether the replica is an initial member that nobody can be expected to admit. Either all other initial
// members say that they do not know the group, or it has none, and the host has listened for the group in vain.
func (t *Tenant) isUnknownToOthers(ask AskFunc) bool {
	if !t.isInitialMember() {
		return false
	}
	h, others, denials := t.host, len(t.label.peers)-1, countMatches(ask(), proto.ErrOtherDisk)
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.missed[t.Group] == 0 && h.heldBy[t.Group] == nil && denials == others && (others > 0 || t.isAddition)
}

// isInitialMember reports whether Create has begun a replica that may bootstrap its group.
func (t *Tenant) isInitialMember() bool {
	_, isListed := t.label.peers[t.host.settings.ID]
	return isListed && t.origin == byCreate && !t.label.exists && t.IsNew()
}

// Questions returns the calls that ask the other initial members whether they know the group. If none does, a replica with
// an old state would wait in vain. After a deletion they show whether the group has ended. The calls are optional, and go to
// the addresses in Peers.
func (t *Tenant) Questions() (calls []*proto.ForwardRequest) {
	if !t.isInitialMember() && !t.followsDeletion() {
		return nil
	}
	for _, peer := range proto.SortedKeys(t.label.peers) {
		if id := t.host.settings.ID; peer != id {
			calls = append(calls, &proto.ForwardRequest{
				Group: t.key(), From: id, To: peer, Kind: proto.ForwardFound, Payload: proto.FoundCall{Step: proto.FoundAsk}.Marshal(),
			})
		}
	}
	return calls
}

func countMatches(answers []error, target error) (count int) {
	for _, err := range answers {
		count += int(proto.BoolToUint(errors.Is(err, target)))
	}
	return count
}

// followsDeletion reports whether Create has begun a replica as an initial member, although the host has deleted one.
func (t *Tenant) followsDeletion() bool {
	_, isListed := t.label.peers[t.host.settings.ID]
	return isListed && t.origin == byCreate && t.label.exists && t.IsNew()
}

// checkNotEnded returns an error if the replica would wait for ever, because no peer can admit it, and it bootstraps nothing.
func (t *Tenant) checkNotEnded(ask AskFunc) error {
	if !t.followsDeletion() {
		return nil
	}
	h, others, answers := t.host, len(t.label.peers)-1, ask()
	if lacking := countMatches(answers, proto.ErrUnknownMember); lacking < min(1, others) || lacking+countMatches(answers, proto.ErrOtherDisk) < others {
		return nil
	}
	return fmt.Errorf("%w: group %d has ended, or has moved to other hosts: host %s has deleted its replica, and none of %v has its entries; "+
		"a group is never bootstrapped again, so use another number", proto.ErrOtherDisk, t.Group, h.settings.ID, proto.SortedKeys(t.label.peers))
}

// isQuestion reports whether a call is one of the Questions. The calls of Node.Found name the incarnation of their sender.
func isQuestion(call *proto.ForwardRequest) bool {
	return call.Kind == proto.ForwardFound && call.Incarnation == 0
}

// answerQuestion says whether the host knows a group, whatever its replica does. All answers are errors, as hosts of
// version 0.4.0 expect.
func (h *Host) answerQuestion(group proto.GroupID) error {
	switch l, _ := h.label(group); { // Open has checked the labels
	case h.log.LastIndex(uint64(group)) > 0:
		return fmt.Errorf("%w: host %s knows that group %d exists or has existed", proto.ErrNotAccepted, h.settings.ID, group)
	case l.exists:
		return fmt.Errorf("%w: host %s knows that group %d has existed, and has none of its entries", proto.ErrUnknownMember, h.settings.ID, group)
	default:
		return h.absentError(group)
	}
}
