package procedure

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// SaveRecord writes a [proto.ClusterRecord] to the data directory.
type SaveRecord struct {
	proto.ClusterRecord
	Pace      Pace // nil: it writes at once
	NotBefore time.Duration

	beganAt               time.Duration
	hasBegun, isWithdrawn bool
}

// Pace is the budget.Pace of a host.
type Pace interface {
	Take(now, electionTimeout time.Duration) time.Duration
	Spend(began, ended, electionTimeout time.Duration)
}

// Withdraw reports whether it has yet to begin its write, and then never does.
func (p *SaveRecord) Withdraw() bool {
	p.isWithdrawn = !p.hasBegun
	return p.isWithdrawn
}

func (p *SaveRecord) Step(m *StepContext) Action {
	if p.isWithdrawn {
		return Finish{}
	}
	if !p.hasBegun {
		return p.begin(m)
	}
	if p.Pace != nil {
		p.Pace.Spend(p.beganAt, m.Now, m.ElectionTimeout)
	}
	if m.Result.Err != nil && m.Ended == nil {
		m.warn("could not record the cluster of the directory", "", proto.ErrorText(m.Result.Err))
	}
	return Finish{}
}

// begin waits for a turn, unless the replica stops.
func (p *SaveRecord) begin(m *StepContext) Action {
	if p.Pace != nil && m.Ended == nil {
		if m.Now >= p.NotBefore {
			p.NotBefore = p.Pace.Take(m.Now, m.ElectionTimeout)
		}
		if m.Now < p.NotBefore {
			return m.pause(p.NotBefore - m.Now)
		}
	}
	p.hasBegun, p.beganAt = true, m.Now
	return WriteRecord{p.ClusterRecord}
}
