package raft

import (
	"fmt"
	"maps"
)

// ticket is a leader's consent to a repair. It says where the node returns, and as which member.
type ticket struct {
	fingerprint [16]byte
	configuration
}

// marshal returns the fingerprint, followed by the data of the configuration.
func (t ticket) marshal() []byte { return append(t.fingerprint[:], t.data...) }

// ticketIn reads the ticket of a member.
func ticketIn(data []byte, id NodeID) (*ticket, error) {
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

// roleOf returns the role that a member had before its repair.
func (t *ticket) roleOf(id NodeID) MemberRole {
	m, _ := t.member(id)
	return m.Role
}

// peersOf returns where a returning member may find the others: as the ticket says, or as it is
// configured. The member itself is left out, so that it founds no cluster.
func (t *ticket) peersOf(id NodeID, configured map[NodeID]string) map[NodeID]string {
	peers := map[NodeID]string{}
	maps.Copy(peers, configured)
	for _, m := range t.members {
		peers[m.ID] = m.Address
	}
	delete(peers, id)
	return peers
}
