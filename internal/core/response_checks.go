package core

import (
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Which responses count. A response names the incarnation that has sent it.

// Receipt says what has become of a response.
type Receipt struct {
	IsOfMember bool  // a member has answered with the incarnation that the configuration names
	Counts     bool  // the response was passed to its rule
	Refusal    error // why a member does not count
}

// ReceiveResponse handles the result of a request. A member's response counts only if it comes from the
// incarnation that the configuration names. When an initial member first responds to a leader, the leader
// enters its incarnation into the configuration before the response counts.
func (c *Core) ReceiveResponse(now time.Duration, e *ResponseReceived) Receipt {
	if e.Response == nil {
		c.handleAnswer(now, e)
		return Receipt{}
	}
	p := c.Peer(e.From)
	term, incarnation, _ := proto.ResponderOf(e.Response)
	if !c.isMember(e.From, p) {
		counts := p != nil && term <= proto.MaxTerm // a removed member that must still learn of its removal
		if counts {
			c.handleAnswer(now, e)
		}
		return Receipt{Counts: counts}
	}
	var err error
	if p == nil || p.incarnation != incarnation { // which is the incarnation that the configuration names
		err = c.CheckAnswer(e.From, incarnation)
	}
	if term > proto.MaxTerm { // the core would adopt it
		err = fmt.Errorf("%w: answer of term %d", proto.ErrInvalidMessage, term)
	}
	if err != nil && p.IsNewAt(now, c.settings.ElectionTimeout) {
		return Receipt{}
	}
	if p != nil {
		p.otherIncarnation = err != nil
	}
	if err != nil {
		return Receipt{Refusal: err}
	}
	// A blank in the configuration is not filled from a response to a vote request, which may come from a node of another
	// cluster. That node cannot refuse the first candidate, which has no Founding number yet. Only the votes that elect it fill blanks.
	_, isVote := e.Response.(*proto.VoteResponse)
	if p != nil && p.incarnation == proto.AnyInitialMember && !isVote && incarnation > 0 && e.Term == c.currentTerm && term == c.currentTerm {
		c.nameInitialMember(now, e.From, incarnation)
		if p.incarnation == proto.AnyInitialMember {
			if _, isOfChunk := e.Response.(*proto.SnapshotResponse); isOfChunk { // otherwise the transfer would wait for ever
				c.handleAnswer(now, &ResponseReceived{From: e.From, Term: e.Term, Request: e.Request, Err: errors.New("its incarnation is not recorded yet")})
			}
			return Receipt{IsOfMember: true} // it does not count until the configuration names its incarnation
		}
	}
	c.handleAnswer(now, e)
	return Receipt{IsOfMember: true, Counts: true}
}

// NoteOtherIncarnation records it if a member refuses a leader's requests because it has another incarnation,
// and reports whether it does. The member may stop after that, and not say so again.
func (c *Core) NoteOtherIncarnation(now time.Duration, from proto.NodeID, err error) bool {
	p := c.Peer(from)
	if p == nil || !errors.Is(err, proto.ErrOtherDisk) || p.IsNewAt(now, c.settings.ElectionTimeout) {
		return false
	}
	p.otherIncarnation = true
	return true
}

// isMember reports whether a peer is a member. If it has a progress, that spares the search.
func (c *State) isMember(id proto.NodeID, p *Progress) bool {
	if p != nil {
		return !p.removed
	}
	_, isMember := c.configuration.Member(id)
	return isMember
}
