package core

import proto "github.com/raft/raft/internal/proto"

// Shortfall names members on which a group cannot count, and which cannot tell that themselves. Only a leader has any.
type Shortfall struct {
	Vacant   proto.NodeID // it is between two disks
	NewVoter proto.NodeID // it has got its vote before the log, and so takes itself for a newcomer
}

// Shortfall returns one member of each kind, if there is one.
func (d *Driver) Shortfall() (s Shortfall) {
	c := d.core
	if c.role != proto.Leader {
		return s
	}
	for _, q := range d.reconciler.searches {
		if c.configuration.Slot(q.id).IsVacant {
			s.Vacant = q.id
		}
	}
	for _, p := range c.peers {
		slot := c.configuration.Slot(p.id)
		isKnown := !p.probing || slot.Added > c.log.newest.First // a new leader knows no match yet
		needsSnapshot := p.transfer != nil || p.awaitsTransfer
		if slot.Role == proto.Voter && slot.IsMember() && (isKnown && p.match < slot.Added || needsSnapshot && p.match < slot.Generation) {
			s.NewVoter = p.id
		}
	}
	return s
}
