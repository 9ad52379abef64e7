package raft

import "fmt"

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

// Version 0.2.0 must not join a history with drawn terms, see [Term.isDrawn]. A leader of such a history
// adds only nodes that set VoteGranted in their answer to its question for their disk.

// acceptingHistory returns the responder for a leader's question for this node's disk.
func acceptingHistory(question *VoteRequest, respond responder) responder {
	if !question.Term.isDrawn() {
		return respond
	}
	return func(response any, err error) {
		if r, ok := response.(*VoteResponse); ok {
			accepted := *r
			accepted.VoteGranted = true
			response = &accepted
		}
		respond(response, err)
	}
}

// checkHistory turns the answer of a newcomer into a refusal if its release cannot follow this history.
func checkHistory(question *VoteRequest, e answered) answered {
	if r, ok := e.response.(*VoteResponse); ok && question.Term.isDrawn() && !r.VoteGranted {
		e.response, e.err = nil, matchingError{
			fmt.Errorf("%s runs version 0.2.0 or earlier, which does not know how this recovered or restored cluster names sessions: upgrade %s first", e.from, e.from),
			ErrWrongCluster,
		}
	}
	return e
}
