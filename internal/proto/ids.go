package raft

import (
	"strings"
)

// NodeID names a member of a cluster: 1 to 128 letters, digits or characters of ._-:[], not starting
// with a dot. An address may be an ID.
type NodeID string

// GroupID names one of the clusters that share a host. A node without a host is in group 0.
type GroupID uint64

// Term is a logical time with at most one leader (thesis §3.3).
type Term uint64

// Index is a position in the log. The first entry has index 1.
type Index uint64

// IsValidID reports whether id may name a node.
func IsValidID(id NodeID) bool {
	if len(id) == 0 || len(id) > MaxIDBytes || id[0] == '.' {
		return false
	}
	for _, b := range []byte(id) {
		switch {
		case b >= 'a' && b <= 'z', b >= 'A' && b <= 'Z', b >= '0' && b <= '9', strings.IndexByte("._-:[]", b) >= 0:
		default:
			return false
		}
	}
	return true
}

// ValidIDText describes what IsValidID accepts.
const ValidIDText = "1 to 128 letters, digits or characters of ._-:[], not starting with a dot"

// MaxTerm bounds the terms that a node accepts from others. No cluster holds so many elections, and a
// term below it never overflows.
const MaxTerm Term = 1 << 62

// isPossible reports whether a node can lead or campaign in the term.
func (t Term) isPossible() bool { return 0 < t && t <= MaxTerm }
