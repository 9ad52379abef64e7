package raft

import (
	"fmt"

	"github.com/raft/raft/internal/wire"
)

// The request of a node to be taken in, and the answer to it.

// joinRequest is the payload of a ForwardJoin.
type joinRequest struct {
	member  Member // a Learner only if it returns from a repair
	disk    uint64
	cluster string // the node's Config.Cluster

	isReturning bool  // it has a ticket
	generation  Index // of that ticket; without one, a configuration since which it has had a seat, or 0

	mayBeCopy bool // so its cluster must have exactly that name
	declines  bool // an invitation to found, because its Config no longer leads to that cluster
}

// marshal encodes it as a [memberCall], whose further fields are [cluster, isReturning, generation, mayBeCopy, declines].
func (r joinRequest) marshal() []byte {
	change := MemberChange{Member: r.member}
	if r.member.Role == Learner {
		change.Kind = ChangeUpdate
	}
	b := memberCall{expected: Index(r.disk), changes: []MemberChange{change}}.appendFields(wire.AppendArrayLen(nil, 8))
	b = wire.AppendUint(wire.AppendBool(wire.AppendString(b, r.cluster), r.isReturning), uint64(r.generation))
	return wire.AppendBool(wire.AppendBool(b, r.mayBeCopy), r.declines)
}

// decodeJoinRequest reads what marshal wrote, and ignores further fields.
func decodeJoinRequest(data []byte) (request joinRequest, err error) {
	var c memberCall
	r := wire.NewReader(data)
	left := c.readFields(&r)
	if left > 0 {
		request.cluster, left = r.String(len(data)), left-1
	}
	if left > 1 {
		request.isReturning, request.generation, left = r.Bool(), Index(r.Uint()), left-2
	}
	if left > 0 {
		request.mayBeCopy, left = r.Bool(), left-1
	}
	if left > 0 {
		request.declines, left = r.Bool(), left-1
	}
	if r.Skip(left); len(c.changes) == 0 {
		r.Fail("it names no member")
	}
	if r.Err() != nil {
		return joinRequest{}, fmt.Errorf("%w: request to join: %w", ErrInvalidMessage, r.Err())
	}
	request.member, request.disk = c.changes[0].Member, uint64(c.expected)
	if c.changes[0].Kind != ChangeUpdate || request.member.Role != Learner {
		request.member.Role = Voter
	}
	return request, nil
}

// joinAnswer is the payload of the answer to a join request. A node that knows no cluster, or invites
// the sender as a founder, states its disk. Any other lists the members.
type joinAnswer struct {
	fingerprint [16]byte // of the cluster that it has founded, or would found
	disk        uint64
	invited     []Contact
	members     []Contact
}

func (a *joinAnswer) fields(c *codec) {
	c.fingerprint(&a.fingerprint)
	number(c, &a.disk)
	c.contacts(&a.invited)
	c.later()
	c.contacts(&a.members)
}

func (a joinAnswer) marshal() []byte {
	c := appending(nil, "joinAnswer")
	a.fields(&c)
	data, _ := c.appended() // its ids are those of a configuration
	return data
}

// decodeJoinAnswer reads what marshal wrote. It returns the zero value for other data, because releases
// up to 0.2.0 send none if they know a cluster.
func decodeJoinAnswer(data []byte) (a joinAnswer) {
	c := reading(data, "joinAnswer")
	if a.fields(&c); c.done() != nil {
		return joinAnswer{}
	}
	return a
}

// JoinRequest is what [Config.Admit] decides about.
type JoinRequest struct {
	Member  Member  // the node as it is to be added
	Current *Member // the member with its ID, also while its disk is being replaced; nil if there is none
	NewDisk bool    // the node has another disk than that member
}
