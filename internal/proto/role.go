package raft

import (
	"fmt"
)

// Role is the role of a node in its cluster (thesis §3.3).
type Role uint8

// The roles. A PreCandidate asks whether it could win an election before it starts a new term
// (§9.6).
const (
	Follower Role = iota
	PreCandidate
	Candidate
	Leader
)

func (r Role) String() string {
	switch r {
	case Follower:
		return "follower"
	case PreCandidate:
		return "pre-candidate"
	case Candidate:
		return "candidate"
	case Leader:
		return "leader"
	default:
		return fmt.Sprintf("role(%d)", uint8(r))
	}
}

// MarshalText returns the name of the role, so that it is readable in JSON.
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText sets the role by its name.
func (r *Role) UnmarshalText(text []byte) error {
	for role := Follower; role <= Leader; role++ {
		if role.String() == string(text) {
			*r = role
			return nil
		}
	}
	return fmt.Errorf("raft: %q is not a role", text)
}
