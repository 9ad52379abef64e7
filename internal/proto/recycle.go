package raft

// A follower decodes one message of its leader after another into the same value.

// Recycle empties an AppendEntries or a Heartbeat that nothing refers to any more. It keeps the memory
// that the next message of the same sender would allocate again.
func Recycle(request PeerRequest) {
	switch m := request.(type) {
	case *AppendEntries:
		var runs []EntryRun
		if cap(m.Entries.runs) == 1 {
			runs = m.Entries.runs[:1]
			clear(runs)
		}
		*m = AppendEntries{From: m.From, To: m.To, Entries: Entries{runs[:0]}, LeaderAddress: m.LeaderAddress}
	case *Heartbeat:
		*m = Heartbeat{From: m.From, To: m.To, LeaderAddress: m.LeaderAddress, Contacts: m.Contacts}
	}
}

// UnmarshalRecycledHeartbeat is UnmarshalBinary for a message that is new or recycled.
func UnmarshalRecycledHeartbeat(m *Heartbeat, data []byte) error {
	c := newDecoder(data, "Heartbeat")
	m.fields(&c)
	return c.finishDecoding()
}
