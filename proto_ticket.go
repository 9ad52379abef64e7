package raft

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// ticket is a leader's consent to a repair. It says where the node returns, as which member, and in
// which generation that was decided.
type ticket struct {
	fingerprint [16]byte
	configuration
}

// newTicket returns a ticket that lists a member as given.
func newTicket(fingerprint [16]byte, c configuration, m Member) *ticket {
	c.members = append(slices.DeleteFunc(slices.Clone(c.members), func(other Member) bool { return other.ID == m.ID }), m)
	slices.SortFunc(c.members, byID)
	c.vacancies = nil
	c.data = c.encode()
	return &ticket{fingerprint, c}
}

// marshal returns the fingerprint, followed by the data of the configuration.
func (t ticket) marshal() []byte { return append(t.fingerprint[:], t.data...) }

// decodeTicket reads the ticket of a member.
func decodeTicket(data []byte, id NodeID) (*ticket, error) {
	t := new(ticket)
	var err error
	if t.configuration, err = decodeConfiguration(0, data[copy(t.fingerprint[:], data):]); err != nil {
		return nil, err
	}
	if _, known := t.member(id); !known {
		return nil, fmt.Errorf("%w: a repair among %s does not concern %s", ErrUnknownMember, t.configuration, id)
	}
	return t, nil
}

// peersOf returns where a returning member may find the others: as it is configured, or else as the ticket
// says. The member itself is left out, so that it founds no cluster.
func (t *ticket) peersOf(id NodeID, configured map[NodeID]string) map[NodeID]string {
	peers := map[NodeID]string{}
	for _, m := range t.members {
		peers[m.ID] = m.Address
	}
	maps.Copy(peers, configured)
	delete(peers, id)
	return peers
}

// clusterID tells a cluster from all others. The zero value means that it is not known.
type clusterID struct {
	fingerprint [16]byte
	founding    uint64
}

// keepsake is what a repair must know even if the log is unreadable. It is in a file beside the log.
type keepsake struct {
	cluster    clusterID
	divergence divergence
	naming     naming
}

func (k *keepsake) fields(c *codec) {
	c.fingerprint(&k.cluster.fingerprint)
	number(c, &k.cluster.founding)
	k.divergence.fields(c)
	c.later()
	k.naming.fields(c)
}

func (k keepsake) marshal() ([]byte, error) {
	c := appending(nil, "keepsake")
	k.fields(&c)
	return c.appended()
}

func (k *keepsake) unmarshal(data []byte) error {
	c := reading(data, "keepsake")
	k.fields(&c)
	return c.done()
}

// cluster returns the zero value if there is no ticket.
func (t *ticket) cluster() clusterID {
	if t == nil {
		return clusterID{}
	}
	return clusterID{t.fingerprint, t.founding}
}

// clusterOf returns the cluster of the oldest configuration that names a founding.
func clusterOf(h HardState) clusterID {
	id := clusterID{fingerprint: h.Fingerprint}
	for _, entry := range h.Configurations {
		c, _ := decodeConfiguration(entry.Index, entry.Data)
		id.founding = cmp.Or(id.founding, c.founding)
	}
	return id
}
