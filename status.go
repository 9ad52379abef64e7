package raft

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
)

// Status returns what the node knows at this moment. It waits for the event loop, which never
// blocks.
func (n *Node) Status() Status {
	n.mu.Lock()
	serving := n.serving
	n.mu.Unlock()
	var s Status
	if answer := make(chan Status, 1); serving && n.replica.inbox.ask(answer) {
		s = <-answer
	} else {
		s = n.replica.lastStatus()
	}
	s = s.clone()
	n.replica.completeStatus(&s)
	if pass, _ := n.scrubber.Last(); !pass.Ended.IsZero() {
		s.Scrub = &ScrubStatus{Ended: pass.Ended, Bytes: pass.Bytes}
		if pass.Err != nil {
			s.Scrub.Found = wordsOf(pass.Err)
		}
	}
	return s
}

// MemberStatus is the status of one member, or why it is not known.
type MemberStatus struct {
	Member Member
	Status Status // zero if Err is set
	Err    error  // why the member did not answer; JSON has its text as "error"
}

type memberStatusJSON struct {
	Member Member `json:"member"`
	Status Status `json:"status,omitzero"`
	Error  string `json:"error,omitempty"`
}

// MarshalJSON returns an object with "member", and "status" or "error".
func (m MemberStatus) MarshalJSON() ([]byte, error) {
	j := memberStatusJSON{Member: m.Member, Status: m.Status}
	if m.Err != nil {
		j.Error = m.Err.Error()
	}
	return json.Marshal(j)
}

// UnmarshalJSON reads what MarshalJSON wrote. Of Err only the text is left.
func (m *MemberStatus) UnmarshalJSON(data []byte) error {
	var j memberStatusJSON
	if err := json.Unmarshal(data, &j); err != nil {
		return err
	}
	if *m = (MemberStatus{Member: j.Member, Status: j.Status}); j.Error != "" {
		m.Err = errors.New(j.Error)
	}
	return nil
}

// ClusterStatus asks all members that this node knows for their status, at once and over the
// transport. The result is sorted by ID, and empty while the node waits to be added. It works on any
// member, also without a leader. A member has two election timeouts to answer, unless ctx ends
// earlier. One of version 0.1.0 answers with [ErrUnsupported].
func (n *Node) ClusterStatus(ctx context.Context) []MemberStatus {
	ctx, cancel := context.WithTimeout(ctx, 2*n.config.ElectionTimeout)
	defer cancel()
	own := n.Status()
	all := make([]MemberStatus, len(own.Members))
	var group sync.WaitGroup
	for i, m := range own.Members {
		if all[i].Member = m; m.ID == own.ID {
			all[i].Status = own
		} else {
			group.Go(func() { all[i].Status, all[i].Err = n.statusOf(ctx, m.ID) })
		}
	}
	group.Wait()
	return all
}

func (n *Node) statusOf(ctx context.Context, id NodeID) (s Status, err error) {
	header := n.replica.header()
	if header.To, header.Disk = id, 0; header.From == "" {
		return s, stoppedBy(n.config.ID, errRepairing)
	}
	answer, err := callPeer(ctx, n.transport, id, &ForwardRequest{Header: header, Kind: ForwardStatus})
	if err != nil {
		return s, err
	}
	result, err := forwardedOutcome(answer.(*ForwardResponse), id)
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(result.Response, &s); err != nil {
		return Status{}, fmt.Errorf("%w: status of %s: %w", ErrInvalidMessage, id, err)
	}
	return s, nil
}

// statusForPeer returns the status as JSON, to which later releases can add.
func (n *Node) statusForPeer() (Result, error) {
	data, err := json.Marshal(n.Status())
	return Result{Response: data}, err
}
