package raft

import "strings"

// maxTerm bounds the terms that a node accepts from others. No cluster holds so many elections, and a
// term below it never overflows.
const maxTerm Term = 1 << 62

// isPossible reports whether a node can lead or campaign in the term.
func (t Term) isPossible() bool { return 0 < t && t <= maxTerm }

// The longest names, in bytes.
const (
	maxIDBytes      = 128
	maxNameBytes    = 256
	maxAddressBytes = 1024
)

// validID describes what valid accepts.
const validID = "1 to 128 letters, digits or characters of ._-:[], not starting with a dot"

// valid reports whether id may name a node.
func (id NodeID) valid() bool {
	if len(id) == 0 || len(id) > maxIDBytes || id[0] == '.' {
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

// maxWindow is the largest MaxInflightMessages.
const maxWindow = 1 << 16
