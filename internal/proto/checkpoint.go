package raft

// PartialState mirrors the constant of that name in package raft, which documents it.
const PartialState Index = 1<<64 - 1

// Checkpoint is what a node needs beside the durable state of a DurableStateMachine, to do without the log up to an entry.
type Checkpoint struct {
	EntryID
	Command  Index  // a state machine with this index has applied all commands up to the entry
	Sessions []byte // at the entry; empty if there never were any

	IdleAfter EntryID // see [ForReaders]; zero if it is not known
}

// AppendCheckpoint appends a checkpoint, except for its entry, which the header of the file names.
func AppendCheckpoint(p *Checkpoint, dst []byte) ([]byte, error) {
	c := newEncoder(dst, "Checkpoint")
	p.fields(&c)
	return c.finishEncoding()
}

// UnmarshalCheckpoint reads what AppendCheckpoint wrote. The checkpoint aliases data.
func UnmarshalCheckpoint(p *Checkpoint, data []byte) error {
	c := newDecoder(data, "Checkpoint")
	p.fields(&c)
	return c.finishDecoding()
}

func (p *Checkpoint) fields(c *codec) {
	number(c, &p.Command)
	c.bytes(&p.Sessions)
	c.optionalFields()
	p.IdleAfter.fields(c)
}
