package raft

import "encoding/binary"

// GivenUp says which durable state the deletion of a replica has given up, so that a later replica may replace it. The library
// deletes by what a log shows, and the state may be newer. The zero value gives up none.
type GivenUp struct {
	UpTo Index  // the last entry of that state
	Line uint64 // of the only group that may replace it, see [ClusterID.Line]
}

// AnyState is what an operator gives up, to any group.
var AnyState = GivenUp{UpTo: PartialState}

// Covers reports whether a group may replace a state with this last command. That is 0 for an empty one.
func (g GivenUp) Covers(state Index, group ClusterID) bool {
	return state == 0 || g == AnyState || state <= g.UpTo && group.Line() == g.Line
}

// Line returns a number that a cluster shares only with other recoveries of the same survivor. So a plan can name
// a group before that is recovered, on another machine.
func (c ClusterID) Line() uint64 { return c.Founding ^ binary.BigEndian.Uint64(c.Fingerprint[8:]) }

// RecoveredFingerprint returns that of a cluster whose survivor has this incarnation. It takes its first half from random.
func RecoveredFingerprint(random [16]byte, survivor uint64) [16]byte {
	binary.BigEndian.PutUint64(random[8:], survivor)
	return random
}
