package fitness

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Report is what the answer to a heartbeat says about the state machine of a follower.
type Report struct {
	Commit  proto.Index   // that the heartbeat has stated
	Penalty Penalty       // see [Backlog.Penalty]
	Wait    time.Duration // the [Wait.Worst] of committed entries
	Timeout time.Duration // the follower's election timeout
}

// Applied follows how far a follower has applied the log. No answer states that index, but the waits in them bound it.
type Applied struct {
	Index proto.Index // it has applied at least up to here

	told   proto.Index // a commit index that it knows of
	toldAt time.Duration
}

// Read records a report. One that says that the follower cannot serve voids the earlier ones, because it may have restarted.
//
// A follower times one entry after the other, and reports the longer of the last two waits. If both fit into the time since
// it was told of an entry, the first of them has covered that entry. The long wait of a replay is reported for long after its
// end. But a follower without a penalty has applied what was committed an election timeout ago.
func (a *Applied) Read(now time.Duration, r Report) {
	switch since := now - a.toldAt; {
	case r.Penalty >= Unready:
		*a = Applied{}
	case r.Wait == 0:
		*a = Applied{Index: max(a.Index, r.Commit)}
	case a.told <= max(a.Index, 1): // entry 1 is no command, and stands for a commit index that is not known
		a.told, a.toldAt = r.Commit, now
	case r.Wait < since/2, r.Penalty == None && since >= r.Timeout:
		*a = Applied{max(a.Index, a.told), r.Commit, now}
	}
}
