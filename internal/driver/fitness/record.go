package fitness

import (
	"maps"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Record remembers which members have failed: as leaders, to take over, or to stay in contact. Each is on probation for a while, and
// for four times as long after each further failure. The zero value has none.
type Record struct{ failures map[proto.NodeID]failure }

type failure struct {
	at, probation time.Duration
}

// Offence is a kind of failure. Its value is the shortest probation, in election timeouts.
type Offence int

const (
	Minor Offence = 10 // the member may not be to blame, or may only have restarted
	Major Offence = 40 // it has told its successor that it serves badly; a new leader lets the shorter time pass anyway
)

// longestProbation is in election timeouts.
const longestProbation = 640

// Add records a failure. A member starts anew once it has outlasted its probation by the longest one.
func (r *Record) Add(now time.Duration, id proto.NodeID, o Offence, electionTimeout time.Duration) {
	longest := longestProbation * electionTimeout
	maps.DeleteFunc(r.failures, func(_ proto.NodeID, f failure) bool { return now >= f.at+f.probation+longest })
	if r.failures == nil {
		r.failures = map[proto.NodeID]failure{}
	}
	r.failures[id] = failure{now, min(max(4*r.failures[id].probation, time.Duration(o)*electionTimeout), longest)}
}

// Until returns when the probation of a member ends, or 0.
func (r *Record) Until(id proto.NodeID) time.Duration {
	f := r.failures[id]
	return f.at + f.probation
}
