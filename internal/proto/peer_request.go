package raft

import (
	"encoding"
	"fmt"
	"math"
)

// PeerRequest is what every request has in common. A node checks it first.
type PeerRequest interface {
	encoding.BinaryAppender
	header() Header
	valid() error
}

// HeaderOf returns the header of a request.
func HeaderOf(r PeerRequest) Header { return r.header() }

// CheckRequest returns an error for a request that no correct peer sends.
func CheckRequest(r PeerRequest) error { return r.valid() }

// ResponderOf returns what a response says about its sender. address may be empty. A
// ForwardResponse says nothing.
func ResponderOf(r PeerResponse) (term Term, incarnation uint64, address string) { return r.origin() }

func (h *Header) header() Header { return *h }

func (h *Header) valid() error { return nil }

// PeerResponse is the response to a PeerRequest.
type PeerResponse interface {
	encoding.BinaryAppender
	origin() (term Term, incarnation uint64, address string) // address may be empty
}

func (r *ForwardResponse) origin() (Term, uint64, string) { return 0, 0, "" }

func (r *VoteResponse) origin() (Term, uint64, string) { return r.Term, r.Incarnation, r.Address }

func (r *HeartbeatResponse) origin() (Term, uint64, string) { return r.Term, r.Incarnation, r.Address }

func (r *AppendResponse) origin() (Term, uint64, string) { return r.Term, r.Incarnation, "" }

func (r *SnapshotResponse) origin() (Term, uint64, string) { return r.Term, r.Incarnation, "" }

func (r *TimeoutNowResponse) origin() (Term, uint64, string) { return r.Term, r.Incarnation, "" }

// valid checks that the fields are consistent, which the decoder does not. A valid request cannot break an
// invariant of the core.
func (r *VoteRequest) valid() error {
	if !r.Term.isPossible() || r.LastLogTerm > r.Term {
		return fmt.Errorf("%w: vote request of term %d with a log that ends in term %d", ErrInvalidMessage, r.Term, r.LastLogTerm)
	}
	return nil
}

func (r *Heartbeat) valid() error {
	if !r.Term.isPossible() {
		return fmt.Errorf("%w: heartbeat of term %d", ErrInvalidMessage, r.Term)
	}
	return nil
}

func (r *AppendEntries) valid() error {
	first, firstTerm, lastTerm := r.PrevLogIndex+1, r.PrevLogTerm, r.PrevLogTerm
	if n := len(r.Entries.runs); n > 0 {
		first, firstTerm, lastTerm = r.Entries.First(), r.Entries.runs[0].Term, r.Entries.runs[n-1].Term
	}
	switch {
	case !r.Term.isPossible() || lastTerm > r.Term || firstTerm < r.PrevLogTerm:
		return fmt.Errorf("%w: entries of terms %d to %d after term %d, from a leader of term %d",
			ErrInvalidMessage, firstTerm, lastTerm, r.PrevLogTerm, r.Term)
	case first != r.PrevLogIndex+1 || (r.PrevLogIndex == 0) != (r.PrevLogTerm == 0):
		return fmt.Errorf("%w: entries from %d on after entry %d of term %d", ErrInvalidMessage, first, r.PrevLogIndex, r.PrevLogTerm)
	default:
		return nil
	}
}

func (r *InstallSnapshot) valid() error {
	end := r.Size
	if r.Size == 0 && len(r.Data) > 0 { // of a stream
		end = math.MaxInt64
	}
	if !r.Term.isPossible() || r.LastTerm == 0 || r.LastTerm > r.Term || r.LastIndex == 0 || r.Offset >= end || uint64(len(r.Data)) > end-r.Offset {
		return fmt.Errorf("%w: %d bytes at %d of %d of the snapshot of entry %d of term %d, from a leader of term %d",
			ErrInvalidMessage, len(r.Data), r.Offset, r.Size, r.LastIndex, r.LastTerm, r.Term)
	}
	return nil
}

// Responder sends the answer to a peer's request. The core only passes it on.
type Responder func(response PeerResponse, err error)
