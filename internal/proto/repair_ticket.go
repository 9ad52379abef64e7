package raft

import (
	"fmt"
	"maps"
	"slices"
)

// Ticket is a leader's consent to a repair. It says where the node returns, as which member, and in
// which generation that was decided.
type Ticket struct {
	Fingerprint [16]byte
	Configuration
}

// NewTicket returns a ticket that lists a member as given.
func NewTicket(fingerprint [16]byte, c Configuration, m Member) *Ticket {
	c.Members = append(slices.DeleteFunc(slices.Clone(c.Members), func(other Member) bool { return other.ID == m.ID }), m)
	slices.SortFunc(c.Members, ByID)
	c.Vacancies = nil
	c.Data = c.Encode()
	return &Ticket{fingerprint, c}
}

// Marshal returns the fingerprint, followed by the data of the configuration.
func (t Ticket) Marshal() []byte { return append(t.Fingerprint[:], t.Data...) }

// DecodeTicket reads the ticket of a member.
func DecodeTicket(data []byte, id NodeID) (*Ticket, error) {
	t := new(Ticket)
	var err error
	if t.Configuration, err = DecodeConfiguration(0, data[copy(t.Fingerprint[:], data):]); err != nil {
		return nil, err
	}
	if _, known := t.Member(id); !known {
		return nil, fmt.Errorf("%w: a repair among %s does not concern %s", ErrUnknownMember, t.Configuration, id)
	}
	return t, nil
}

// PeersOf returns where a returning member may find the others: as it is configured, or else as the ticket
// says. The member itself is left out, so that it bootstraps no cluster.
func (t *Ticket) PeersOf(id NodeID, configured map[NodeID]string) map[NodeID]string {
	peers := map[NodeID]string{}
	for _, m := range t.Members {
		peers[m.ID] = m.Address
	}
	maps.Copy(peers, configured)
	delete(peers, id)
	return peers
}

// Cluster returns the zero value if there is no ticket.
func (t *Ticket) Cluster() ClusterID {
	if t == nil {
		return ClusterID{}
	}
	return ClusterID{t.Fingerprint, t.Founding}
}
