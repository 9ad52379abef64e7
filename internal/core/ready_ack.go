package core

import proto "github.com/raft/raft/internal/proto"

// ReadyAck is a follower's acknowledgement that waits for nothing but the write under way. Whoever sees that write
// succeed may send it, before the driver is advanced or stopped. That saves the follower every second batch of steps.
type ReadyAck struct {
	Respond  proto.Responder // nil: there is none
	Response proto.PeerResponse
}

// ReadyAck returns what [Driver.release] would hand out after SaveDone, if that event would cause nothing else. The
// event may then wait for the leader's next message. The host counts the entries twice meanwhile, so they must be few.
func (d *Driver) ReadyAck() ReadyAck {
	c := d.core
	if !c.allowance.IsBusy || len(d.appendReplies) != 1 || len(d.replies) > 0 || !d.isWritingOnlyEntries() {
		return ReadyAck{}
	}
	r := &d.appendReplies[0]
	if r.term != c.currentTerm || r.promise.index > c.log.Writing() || !d.isApplierServed() {
		return ReadyAck{}
	}
	if c.log.BytesAfter(c.log.Durable()) > min(smallBatchBytes, c.room.belowCeiling()/64) {
		return ReadyAck{}
	}
	return ReadyAck{r.respond, r.response}
}

// isWritingOnlyEntries reports whether the hard state is durable, and the write under way has the rest of the log.
func (d *Driver) isWritingOnlyEntries() bool {
	c := d.core
	return c.isWriting && c.durableChange == c.lastChange && c.log.IsSubmitted() && d.budget.unsaved == nil
}

// NoteAckTaken records that the last [ReadyAck] is being sent. It keeps its place until SaveDone, so that no later one
// overtakes it.
func (d *Driver) NoteAckTaken() { d.appendReplies[0].respond = nil }
