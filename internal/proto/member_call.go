package raft

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/wire"
)

// MemberCall holds the arguments of a call about members. Calls about one member have one change.
type MemberCall struct {
	// For ChangeMembers, the configuration that the changes are based on. For EnsureMember and ReplaceMember, the entry after
	// which a removal or a demotion by another call prevails. 0: none.
	Expected Index
	Changes  []MemberChange
	Timeout  time.Duration // until the caller's deadline; 0: it has none
}

// DecodeMemberCall returns the call in a request.
func DecodeMemberCall(request *ForwardRequest) (c MemberCall, err error) {
	err = c.unmarshal(request.Payload)
	switch {
	case err != nil || request.Kind == ForwardChangeMembers:
	case len(c.Changes) == 0:
		err = fmt.Errorf("%w: a call of kind %d names no member", ErrInvalidMessage, request.Kind)
	case len(c.Changes) == 1 && request.Kind == ForwardReplaceMember:
		err = fmt.Errorf("%w: a replacement names only one member", ErrInvalidMessage)
	}
	return c, err
}

// NewMemberCall returns the call about one member.
func NewMemberCall(member Member) MemberCall {
	return MemberCall{Changes: []MemberChange{{Member: member}}}
}

// NewReplacementCall returns the call of ReplaceMember.
func NewReplacementCall(old NodeID, member Member) MemberCall {
	return MemberCall{Changes: []MemberChange{{Member: member}, {Kind: ChangeRemove, Member: Member{ID: old}}}}
}

// Removes reports whether one of the changes removes a member.
func (c MemberCall) Removes(id NodeID) bool {
	return slices.ContainsFunc(c.Changes, func(change MemberChange) bool { return change.Kind == ChangeRemove && change.Member.ID == id })
}

// HoldsIn reports whether a configuration shows all changes.
func (c MemberCall) HoldsIn(configuration Configuration) bool {
	return !slices.ContainsFunc(c.Changes, func(change MemberChange) bool {
		s := configuration.Slot(change.Member.ID)
		if change.Kind == ChangeRemove {
			return s.ID != ""
		}
		return !s.IsMember() || !EqualMembers(s.Member, change.Member)
	})
}

// Marshal encodes the call as [expected, [[kind, force, id, address, role, priority, metadata], ...], timeout].
func (c MemberCall) Marshal() []byte {
	return c.appendFields(wire.AppendArrayLen(nil, 3))
}

func (c MemberCall) appendFields(b []byte) []byte {
	b = wire.AppendArrayLen(wire.AppendUint(b, uint64(c.Expected)), len(c.Changes))
	for _, change := range c.Changes {
		m := change.Member
		b = wire.AppendBool(wire.AppendUint(wire.AppendArrayLen(b, 7), uint64(change.Kind)), change.Force)
		b = wire.AppendString(wire.AppendString(b, string(m.ID)), m.Address)
		b = wire.AppendBytes(wire.AppendUint(wire.AppendUint(b, uint64(m.Role)), uint64(m.Priority)), m.Metadata)
	}
	return wire.AppendUint(b, uint64(c.Timeout))
}

// unmarshal reads what Marshal wrote, and ignores further fields.
func (c *MemberCall) unmarshal(data []byte) error {
	r := wire.NewReader(data)
	r.Skip(c.readFields(&r))
	if r.Err() != nil {
		return fmt.Errorf("%w: call about members: %w", ErrInvalidMessage, r.Err())
	}
	return nil
}

// readFields reads the start of an array, and returns how many fields follow.
func (c *MemberCall) readFields(r *wire.Reader) (left int) {
	fields := r.ArrayLen()
	c.Expected = Index(r.Uint())
	n := r.ArrayLen()
	if n > 2*MaxContacts {
		r.Fail("too many changes")
	}
	for i := 0; i < n && r.Err() == nil; i++ {
		fields := r.ArrayLen()
		kind, force := r.Uint(), r.Bool()
		m := Member{ID: NodeID(r.String(MaxIDBytes)), Address: r.String(MaxAddressBytes)}
		role, priority := r.Uint(), r.Uint()
		m.Role, m.Priority = MemberRole(role), uint8(priority)
		if metadata := r.Bytes(); len(metadata) > 0 {
			m.Metadata = metadata
		}
		r.Skip(fields - 7)
		if fields < 7 || max(kind, role, priority) > math.MaxUint8 {
			r.Fail("not a change of a member")
		}
		c.Changes = append(c.Changes, MemberChange{Kind: ChangeKind(kind), Member: m, Force: force})
	}
	c.Timeout = time.Duration(min(r.Uint(), math.MaxInt64))
	if fields < 3 {
		r.Fail("not a call about members")
	}
	return max(0, fields-3)
}
