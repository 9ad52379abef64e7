package procedure

import (
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// ErrNoAnswer is the cause of the unknown outcome of an attempt whose leader still leads, and has not answered in time.
var ErrNoAnswer = errors.New("no answer from the leader")

// NewAttempt is [NewForward] for a caller that retries. The leader has that many election timeouts to answer,
// whatever the caller's deadline, because the network may lose a call without an error. 0 means no such limit.
func NewAttempt(leader proto.NodeID, kind proto.ForwardKind, payload []byte, timeouts int) Procedure {
	return &forwardCall{leader: leader, kind: kind, payload: payload, timeouts: timeouts}
}

// limitAttempt sets the alarm that ends an attempt, and returns the timeout of its call. That is longer, because a
// leader whose own context ends refuses the command with an error that no caller retries.
func (p *forwardCall) limitAttempt(m *StepContext) time.Duration {
	limit := time.Duration(p.timeouts) * m.ElectionTimeout
	m.Alarm = m.Now + limit
	return 2 * limit
}

// abandonAttempt ends an attempt whose time is over. Only a leader that this node still follows may have been slow.
func (p *forwardCall) abandonAttempt(m *StepContext) Action {
	if !p.followsLeader(m) {
		return p.failWithoutLeader()
	}
	return fail(&proto.OutcomeUnknownError{Cause: fmt.Errorf("%w, %s, for %d election timeouts", ErrNoAnswer, p.leader, p.timeouts)})
}
