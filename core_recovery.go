package raft

// recoverAs appends a configuration to the log and commits everything up to it. The entry has a new
// term, in which no other node can lead, because this node votes for itself. The recorded disks of
// other members are dropped, since none of them may return under its old identity.
func (c *core) recoverAs(alone configuration, fingerprint [16]byte, random uint64) error {
	c.settings.fingerprint = fingerprint
	alone.origins = map[NodeID]origin{c.settings.id: {disk: c.settings.incarnation}}
	alone.founding = c.configuration.founding // new members learn it from the log, and the fingerprint keeps others away
	next, err := decodeConfiguration(c.log.last()+1, alone.encode())
	if err != nil {
		return err
	}
	c.currentTerm = nextHistory(c.currentTerm, random)
	c.votedFor, c.votedDisk = c.settings.id, c.settings.incarnation
	c.log.appendRun(run{term: c.currentTerm, first: next.index, count: 1, body: appendEntry(nil, next.kind(), next.data)})
	c.learned.isAlone = false
	c.learned.keepsSessions = c.learned.keepsSessions && !c.lacksSessions() // those that it lacks end
	if c.withholdsState() {
		c.learned.acceptedAt = next.index
	}
	c.learned.divergence.at, c.learned.divergence.isDoubted = 0, false // its state is the cluster's from here on
	c.adopt(next)
	c.commitIndex = next.index
	return nil
}

// lastApplicable returns the last entry that a durable state machine can have applied. The entry of a recovery
// is no command, and must not hide that the entry at its index was lost.
func (c *core) lastApplicable() Index {
	last := c.log.last()
	if before, ok := c.log.term(last - 1); ok && last > c.snapshot.Index && historyOf(before) < historyOf(c.log.lastTerm()) {
		return last - 1
	}
	return last
}

// lacksSessions reports whether the snapshot with the sessions of a durable state machine is missing.
func (c *core) lacksSessions() bool {
	return c.learned.keepsSessions && c.snapshot.Index < c.log.compacted.Index
}

// saveAll saves what the storage lacks, for a core that no driver steps.
func (c *core) saveAll(save func(SaveBatch) error) error {
	for {
		batch, more := c.nextWrite(0)
		if !more {
			return nil
		}
		if err := save(batch); err != nil {
			return err
		}
		c.step(0, written{})
	}
}

// lastTerm returns the term of the last entry.
func (c *core) lastTerm() Term { return c.log.lastTerm() }

// lastSnapshot returns the last entry that the newest snapshot covers, or the zero value.
func (c *core) lastSnapshot() EntryID { return c.snapshot }
