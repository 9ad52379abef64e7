package raft

import (
	"fmt"

	"github.com/raft/raft/internal/wire"
)

// The payloads of a request to join, and of its response.

// JoinCall is the payload of a ForwardJoin.
type JoinCall struct {
	Member      Member // a Learner only if it returns from a repair
	Incarnation uint64
	Cluster     string // the node's Config.Cluster

	IsReturning bool  // it has a ticket
	Generation  Index // of that ticket; without one, a configuration since which it has had a slot, or 0

	MayBeCopy bool // so its cluster must have exactly that name
	KeepsRole bool // it asks for the role that its id has, and for none if that is no member
	OnlyLooks bool // it has no Join, and only wants to know whether a cluster exists
}

// Marshal encodes it as a [MemberCall], whose further fields are [Cluster, IsReturning, Generation, MayBeCopy, true, KeepsRole,
// no bytes, OnlyLooks]. To version 0.4.0 the two constants say that it neither takes nor gives an invitation to bootstrap.
func (r JoinCall) Marshal() []byte {
	change := MemberChange{Member: r.Member}
	if r.Member.Role == Learner {
		change.Kind = ChangeUpdate
	}
	b := MemberCall{Expected: Index(r.Incarnation), Changes: []MemberChange{change}}.appendFields(wire.AppendArrayLen(make([]byte, 0, 64), 11))
	b = wire.AppendUint(wire.AppendBool(wire.AppendString(b, r.Cluster), r.IsReturning), uint64(r.Generation))
	b = wire.AppendBool(wire.AppendBool(wire.AppendBool(b, r.MayBeCopy), true), r.KeepsRole)
	return wire.AppendBool(wire.AppendBytes(b, nil), r.OnlyLooks)
}

// DecodeJoinCall reads what Marshal wrote, and ignores further fields.
func DecodeJoinCall(data []byte) (request JoinCall, err error) {
	var c MemberCall
	r := wire.NewReader(data)
	left := c.readFields(&r) - 6
	if left < 0 {
		r.Fail("a field is missing")
	}
	request.Cluster, request.IsReturning, request.Generation = r.String(len(data)), r.Bool(), Index(r.Uint())
	request.MayBeCopy, _, request.KeepsRole = r.Bool(), r.Bool(), r.Bool()
	if left >= 2 {
		_, request.OnlyLooks, left = r.Bytes(), r.Bool(), left-2
	}
	r.Skip(left)
	if len(c.Changes) == 0 {
		r.Fail("it names no member")
	}
	if r.Err() != nil {
		return JoinCall{}, fmt.Errorf("%w: request to join: %w", ErrInvalidMessage, r.Err())
	}
	request.Member, request.Incarnation = c.Changes[0].Member, uint64(c.Expected)
	if c.Changes[0].Kind != ChangeUpdate || request.Member.Role != Learner {
		request.Member.Role = Voter
	}
	return request, nil
}

// JoinResponse is the payload of the answer to a join request. A node that knows no cluster states its incarnation. Any other
// lists the members.
type JoinResponse struct {
	Fingerprint [16]byte // of the cluster that it would bootstrap
	Incarnation uint64
	Members     []Contact

	HasListened bool // for a cluster that may exist, so it would consent to a bootstrap
	IsWitness   bool
	Term        Term // 0 unless it has the blank entry 1 of version 0.4.0
	HasLost     bool // it has campaigned in that term
}

func (a *JoinResponse) fields(c *codec) {
	c.fingerprint(&a.Fingerprint)
	unconditional := a.Incarnation * BoolToUint(a.Term <= 1) // version 0.4.0 reads no term, and would begin in the first
	number(c, &unconditional)
	if c.reading {
		a.Incarnation = unconditional
	}
	c.contacts(new([]Contact)) // the invitations of version 0.4.0
	c.contacts(&a.Members)
	c.optionalFields()
	c.flag(&a.HasListened)
	c.flag(&a.IsWitness)
	number(c, &a.Term)
	c.flag(&a.HasLost)
	number(c, &a.Incarnation)
}

// Marshal returns the payload of the response.
func (a JoinResponse) Marshal() []byte {
	c := newEncoder(make([]byte, 0, 80), "joinAnswer")
	a.fields(&c)
	data, _ := c.finishEncoding() // its ids are those of a configuration
	return data
}

// DecodeJoinResponse reads what Marshal wrote. It returns the zero value for other data, or for none.
func DecodeJoinResponse(data []byte) (a JoinResponse) {
	c := newDecoder(data, "joinAnswer")
	a.fields(&c)
	if c.finishDecoding() != nil {
		return JoinResponse{}
	}
	return a
}

// ShowsElection reports whether a request that a new node refuses comes from a cluster that has had a leader, and not from
// another initial member.
func ShowsElection(h Header) bool { return h.Founding > 0 || h.Disk != AnyInitialMember }

// JoinRequest mirrors the type of that name in package raft, which documents it.
type JoinRequest struct {
	Member  Member
	Current *Member
	NewDisk bool
}
