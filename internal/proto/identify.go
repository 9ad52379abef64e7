package raft

// An Identify request asks whoever listens at an address who it is. The kinds of messages are public, so it travels as a pre-vote
// whose log has no term, which no member grants. Header.Disk says who may answer, and so what the sender learns:
//
//   - An incarnation, or 0 for any: that the address works, and whom the receiver follows. A leader adds a dismissal if the sender
//     is no member, as it does for every pre-vote.
//   - WhichIncarnation: the receiver's incarnation, even if that has no cluster yet. A leader asks so before it adds a node.

// NewIdentify returns such a request of a node that is in a term, and listens at an address.
func NewIdentify(h Header, term Term, address string) *VoteRequest {
	return &VoteRequest{Header: h, Term: term + 1, PreVote: true, Address: address}
}

// AsksForIncarnation reports whether a request is an Identify request of the second kind.
func AsksForIncarnation(request PeerRequest) bool {
	r, ok := request.(*VoteRequest)
	return ok && r.Disk == WhichIncarnation
}
