package replica

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// A call that is slow looks like one that the transport has lost without an error. So unless its transport reports all
// losses, a member numbers its calls, and asks the leader which of them it still serves.

// servedCalls are the numbered calls that a leader serves. Any goroutine may use them.
type servedCalls struct {
	mu    sync.Mutex
	calls []*proto.ForwardRequest
}

func (s *servedCalls) begin(call *proto.ForwardRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, call)
}

func (s *servedCalls) end(call *proto.ForwardRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.calls, call)
	s.calls = slices.Delete(s.calls, i, i+1)
}

// of returns the answer to a ForwardServed: the numbers of a member's calls, in 8 bytes each.
func (s *servedCalls) of(member proto.NodeID) (numbers []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, call := range s.calls {
		if call.From == member {
			numbers = binary.BigEndian.AppendUint64(numbers, call.Number)
		}
	}
	return numbers
}

// inquiry is what a member has learned about its calls. Only turns use it.
type inquiry struct {
	askedAt  time.Duration
	servedAt time.Duration // when the last question with an answer was asked
	served   map[uint64]bool
}

// ServedAt implements [procedure.Flight], and asks again. All flights share one question.
func (f *flight) ServedAt(now time.Duration) time.Duration {
	r, q := f.replica, &f.replica.forwarder.inquiry
	if f.number == 0 {
		return now
	}
	if now >= q.askedAt+r.settings.Core.ElectionTimeout {
		q.askedAt = now
		r.Begin(r.jobs, procedure.NewAskServed(f.leader), func(answer proto.Result, err error) { q.record(now, answer.Response, err) })
	}
	if !q.served[f.number] {
		return 0
	}
	return q.servedAt
}

func (q *inquiry) record(askedAt time.Duration, numbers []byte, err error) {
	if err != nil {
		return
	}
	q.servedAt, q.served = askedAt, map[uint64]bool{}
	for ; len(numbers) >= 8; numbers = numbers[8:] {
		q.served[binary.BigEndian.Uint64(numbers)] = true
	}
}
