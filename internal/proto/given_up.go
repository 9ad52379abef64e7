package raft

// GivenUp says which durable state the deletion of a replica has given up, so that a later replica may replace it. The library
// deletes by what a log shows, and the state may be newer. The zero value gives up none.
type GivenUp struct {
	UpTo     Index  // the last entry of that state
	Founding uint64 // of the only group that may replace it
}

// AnyState is what an operator gives up, to any group.
var AnyState = GivenUp{UpTo: PartialState}

// Covers reports whether a group may replace a state with this last command. That is 0 for an empty one.
func (g GivenUp) Covers(state Index, founding uint64) bool {
	return state == 0 || g == AnyState || state <= g.UpTo && founding == g.Founding
}
