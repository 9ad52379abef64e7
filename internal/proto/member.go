package raft

import (
	"bytes"
	"cmp"
	"fmt"
)

// MemberRole says how a member counts. The numbers are part of the protocol and of the disk format.
type MemberRole uint8

// The roles of members. A Learner receives everything, but counts for no majority (thesis §4.2.1).
// A member is Leaving during a joint phase that removes it. It was a voter, and still counts as one
// of the outgoing configuration (§4.3).
const (
	Voter   MemberRole = 1
	Learner MemberRole = 2
	Leaving MemberRole = 3
)

func (r MemberRole) String() string {
	switch r {
	case Voter:
		return "voter"
	case Learner:
		return "learner"
	case Leaving:
		return "leaving"
	default:
		return fmt.Sprintf("member role(%d)", uint8(r))
	}
}

// MarshalText returns the name of the role, so that it is readable in JSON.
func (r MemberRole) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText sets the role by its name.
func (r *MemberRole) UnmarshalText(text []byte) error {
	for role := Voter; role <= Leaving; role++ {
		if role.String() == string(text) {
			*r = role
			return nil
		}
	}
	return fmt.Errorf("raft: %q is not the role of a member", text)
}

// Member is a node that takes part in a cluster.
// The root package documents its fields.
type Member struct {
	ID       NodeID     `json:"id"`
	Address  string     `json:"address"`
	Role     MemberRole `json:"role,omitzero"`
	Priority uint8      `json:"priority,omitempty"`
	Metadata []byte     `json:"metadata,omitempty"`
	Witness  bool       `json:"witness,omitempty"`
}

// MaxMetadataBytes bounds the metadata of a member.
const MaxMetadataBytes = 4 << 10

// ByID orders members by their IDs.
func ByID(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

// MergeMember returns m, overridden by the fields that are set in other.
func MergeMember(m Member, other Member) Member {
	m.Address = cmp.Or(other.Address, m.Address)
	m.Role = cmp.Or(other.Role, m.Role)
	m.Priority = cmp.Or(other.Priority, m.Priority)
	if len(other.Metadata) > 0 {
		m.Metadata = other.Metadata
	}
	return m
}

// EqualMembers reports whether two members are equal in all fields that a caller can choose.
func EqualMembers(m Member, other Member) bool {
	return m.ID == other.ID && m.Address == other.Address && m.Role == other.Role && m.Priority == other.Priority &&
		bytes.Equal(m.Metadata, other.Metadata)
}

// ChangeKind says what a [MemberChange] does.
type ChangeKind uint8

// The kinds of changes.
const (
	ChangeAdd    ChangeKind = 1 // adds a new member
	ChangeUpdate ChangeKind = 2 // replaces a member by the given one: promotes it, demotes it, or changes its address
	ChangeRemove ChangeKind = 3 // removes a member; only the ID of Member counts
)

// The kinds of changes that callers of ChangeMembers cannot use.
const (
	ChangeVacate ChangeKind = 128 // removes a member that has lost its disk, and leaves the given vacancy
	ChangeIntent ChangeKind = 129 // changes only the intent or the first incarnation of a member or a vacancy
)

// MemberChange is one of the changes that Node.ChangeMembers makes together.
// The root package documents its fields.
type MemberChange struct {
	Kind   ChangeKind
	Member Member
	Force  bool
}
