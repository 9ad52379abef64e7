package core

// ReadyAck returns the acknowledgement that the end of the write would release, if that event would cause nothing else. The
// event may then wait for the leader's next message. The host counts the entries twice meanwhile, so they must be few.
func (d *Driver) ReadyAck() ReadyAck {
	c := d.core
	if !d.allowance.IsBusy || d.budget.unsaved != nil {
		return ReadyAck{}
	}
	ack := c.readyAck()
	if ack.Respond == nil || !d.isApplierServed() || c.log.BytesAfter(c.log.Durable()) > min(smallBatchBytes, d.room.belowCeiling()/64) {
		return ReadyAck{}
	}
	return ack
}

// NoteAckTaken records that the last ReadyAck is being sent.
func (d *Driver) NoteAckTaken() { d.core.noteAckTaken() }
