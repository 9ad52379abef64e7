package raft

// recoverAs appends a configuration to the log and commits everything up to it. The entry has a new
// term, in which no other node can lead, because this node votes for itself. The recorded disks of
// other members are dropped, since none of them may return under its old identity.
func (c *core) recoverAs(alone configuration, random uint64) error {
	alone.origins = map[NodeID]origin{c.settings.id: {disk: c.settings.incarnation}}
	alone.founding = c.configuration.founding // new members learn it from the log, and the fingerprint keeps others away
	next, err := decodeConfiguration(c.log.last()+1, alone.encode())
	if err != nil {
		return err
	}
	c.currentTerm = c.currentTerm.nextHistory(random)
	c.votedFor, c.votedDisk = c.settings.id, c.settings.incarnation
	c.log.appendRun(run{term: c.currentTerm, first: next.index, count: 1, body: appendEntry(nil, next.kind(), next.data)})
	c.learned.divergence.at, c.learned.divergence.isDoubted = 0, false // its state is the cluster's from here on
	c.adopt(next)
	c.commitIndex = next.index
	return nil
}
