package driver

import (
	"github.com/raft/raft/internal/core"
)

// ReadyAck returns the acknowledgement that the end of the write would release, if that event would cause nothing else. The
// event may then wait for the leader's next message. The host counts the entries twice meanwhile, so they must be few.
func (d *Driver) ReadyAck() core.ReadyAck {
	c := d.core
	if !d.allowance.IsBusy || d.shortage.unsaved != nil {
		return core.ReadyAck{}
	}
	ack := c.ReadyAck()
	if ack.Respond == nil || !d.isApplierServed() || c.Log().BytesAfter(c.Log().Durable()) > min(smallBatchBytes, d.space.BelowCeiling()/64) {
		return core.ReadyAck{}
	}
	return ack
}

// NoteAckTaken records that the last ReadyAck is being sent.
func (d *Driver) NoteAckTaken() { d.core.NoteAckTaken() }
