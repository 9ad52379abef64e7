package host

import (
	"cmp"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// label is what the log keeps about a group beside its hard state. It is written no later than the first state of a
// replica, and is never removed. Its encoding is a MessagePack array, to which later releases may add:
//
//	[generation, state, exists, replaces lost disk, [id, address, id, address, ...], token, incarnation,
//	 has old state, outdated incarnation, outdated fingerprint, lacks state, discarded up to, discarded for, guarded]
//
// The token and the incarnation are those of an adoption. The last four fields are left out if they are zero. So are then the three
// before them, and then those two.
type label struct {
	generation uint64 // counts the group's replicas on this host; 0: it has had none
	state      labelState

	// exists says that the group exists or has existed, as this host knows from a leader or from an earlier replica.
	// No replica of it is an initial member here again: that replica might repeat a vote, or begin a second history.
	exists bool

	// replacesLostDisk says that a leader that missed an earlier replica has opened this one. In a tombstone it says that
	// a leader may do so, because the replica may have been lost and not deleted.
	replacesLostDisk bool

	peers map[proto.NodeID]string // whom it asks until it is a member

	adoption adoption

	hasOldState bool        // the application has yet to discard the state of an earlier replica
	guarded     proto.Index // the last entry of that state when the replica joined its group
	outdated    identity    // of the replica that the host had when it found its log to be an older copy

	lacksState bool // at the replica's last start its durable state lacked entries that the log has dropped

	discarded proto.GivenUp // with the last replica that was deleted; zero if an operator has done that
}

// discard returns the label that follows a deletion on which the library has decided.
func (l label) discard(state proto.GivenUp) label {
	l, state.UpTo = l.tombstone(), max(state.UpTo, 1) // entry 1 is no command
	l.discarded = state
	return l
}

// givenUp returns which old state a replica may replace, although its group does not count on an earlier one.
func (l label) givenUp() proto.GivenUp {
	if l.generation <= 1 {
		return proto.GivenUp{}
	}
	return cmp.Or(l.discarded, proto.AnyState)
}

// labelState says what has become of a group's last replica. The numbers are part of the format.
type labelState uint8

const (
	labelLive     labelState = 1
	labelDeleted  labelState = 2 // a tombstone
	labelAdopting labelState = 3 // the inactive copy of an adoption or a restore
)

const labelFields, adoptionFields, findingFields, stateFields = 5, 2, 3, 4

func (l label) encode() []byte {
	fields := labelFields
	switch {
	case l.lacksState || l.discarded.UpTo > 0 || l.guarded > 0:
		fields += adoptionFields + findingFields + stateFields
	case l.hasOldState || l.outdated != (identity{}):
		fields += adoptionFields + findingFields
	case l.adoption != (adoption{}):
		fields += adoptionFields
	}
	b := wire.AppendUint(wire.AppendUint(wire.AppendArrayLen(nil, fields), l.generation), uint64(l.state))
	b = wire.AppendArrayLen(wire.AppendBool(wire.AppendBool(b, l.exists), l.replacesLostDisk), 2*len(l.peers))
	for _, id := range proto.SortedKeys(l.peers) {
		b = wire.AppendString(wire.AppendString(b, string(id)), l.peers[id])
	}
	if fields > labelFields {
		b = wire.AppendUint(wire.AppendUint(b, l.adoption.token), l.adoption.incarnation)
	}
	if fields > labelFields+adoptionFields {
		b = wire.AppendBytes(wire.AppendUint(wire.AppendBool(b, l.hasOldState), l.outdated.incarnation), l.outdated.fingerprint[:])
	}
	if fields > labelFields+adoptionFields+findingFields {
		b = wire.AppendUint(wire.AppendUint(wire.AppendBool(b, l.lacksState), uint64(l.discarded.UpTo)), l.discarded.Line)
		b = wire.AppendUint(b, uint64(l.guarded))
	}
	return b
}

// decodeLabel reads what encode wrote. No bytes are the zero label.
func decodeLabel(data []byte) (l label, err error) {
	if data == nil {
		return label{}, nil
	}
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	generation, state := r.Uint(), r.Uint()
	l = label{generation: generation, state: labelState(state), exists: r.Bool(), replacesLostDisk: r.Bool(), peers: map[proto.NodeID]string{}}
	for left := r.ArrayLen(); left > 0 && r.Err() == nil; left -= 2 {
		id := proto.NodeID(r.String(proto.MaxIDBytes))
		l.peers[id] = r.String(proto.MaxAddressBytes)
	}
	if fields < labelFields {
		r.Fail("it has too few fields")
	}
	if fields >= labelFields+adoptionFields {
		l.adoption, fields = adoption{token: r.Uint(), incarnation: r.Uint()}, fields-adoptionFields
	}
	if fields >= labelFields+findingFields {
		l.hasOldState, l.outdated.incarnation, fields = r.Bool(), r.Uint(), fields-findingFields
		if fingerprint := r.Bytes(); copy(l.outdated.fingerprint[:], fingerprint) != len(l.outdated.fingerprint) {
			r.Fail("its fingerprint is too short")
		}
		if fields > labelFields {
			l.lacksState, fields = r.Bool(), fields-1
		}
		if fields >= labelFields+2 {
			l.discarded, fields = proto.GivenUp{UpTo: proto.Index(r.Uint()), Line: r.Uint()}, fields-2
		}
		if fields > labelFields {
			l.guarded, fields = proto.Index(r.Uint()), fields-1
		}
	}
	r.Skip(fields - labelFields)
	if l.state == labelDeleted && l.replacesLostDisk { // no operator has written it, although that of version 0.4.0 names no state
		l.discarded.UpTo = max(l.discarded.UpTo, 1)
	}
	switch {
	case r.Err() != nil:
		return label{}, r.Err()
	case state < uint64(labelLive) || state > uint64(labelAdopting):
		return label{}, fmt.Errorf("%w: it has state %d, which a later release has written", proto.ErrUnsupported, state)
	}
	return l, nil
}

// hasReplica reports whether the host has data of the group, active or not.
func (l label) hasReplica() bool { return l.state == labelLive || l.state == labelAdopting }

// successor returns the label of the replica that starts next: the same one, or one that follows a deleted one.
func (l label) successor() label {
	if l.hasReplica() {
		return l
	}
	next := label{generation: l.generation + 1, state: labelLive, exists: l.state == labelDeleted, discarded: l.discarded}
	if l.adoption.token == 0 { // otherwise that copy never ran
		next.adoption = l.adoption
	}
	return next
}

const groupsDir = "/groups"

// dirName returns the name of a replica's directory.
func dirName(group proto.GroupID, generation uint64) string {
	return fmt.Sprintf("%d.%d", group, generation)
}

// parseDirName reads what dirName wrote. It reports false for other names.
func parseDirName(name string) (group proto.GroupID, generation uint64, ok bool) {
	_, err := fmt.Sscanf(name, "%d.%d", &group, &generation)
	return group, generation, err == nil && dirName(group, generation) == name
}
