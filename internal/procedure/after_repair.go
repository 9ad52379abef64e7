package procedure

import (
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// rejoin runs after a repair. It has the node admitted with its new incarnation, as the member that it was.
type rejoin struct {
	state   rejoinState
	joining *joinCluster
	added   proto.Index // a configuration that names the new incarnation
}

type rejoinState uint8

const (
	rejoinAsking           rejoinState = iota
	rejoinAwaitingAddition             // like any node with Join, because it was removed
	rejoinAwaitingDurable              // until the configuration that names the new incarnation is durable
	rejoinDiscardingTicket
)

func newRejoin(s *Settings, t *proto.Ticket) *rejoin {
	own := t.Slot(s.Self.ID)
	return &rejoin{joining: &joinCluster{
		request: proto.JoinCall{Member: proto.MergeMember(own.Member, proto.Member{Address: s.Self.Address}),
			Cluster: s.Cluster, IsReturning: true, Generation: own.Generation},
		founding:       t.Founding,
		initialMembers: initialMembers{others: proto.SortedKeys(t.PeersOf(s.Self.ID, s.Peers))},
	}}
}

func (p *rejoin) Step(m *StepContext) Action {
	if m.Ended != nil {
		return fail(m.Ended)
	}
	if p.state == rejoinAsking {
		next := p.joining.Step(m)
		if end, isOver := next.(Finish); !isOver {
			return next
		} else if end.Err != nil {
			return p.afterRemoval(m, end.Err)
		}
		p.state = rejoinAwaitingAddition
	}
	if p.state == rejoinAwaitingAddition && m.Counts && m.IsSettled && m.IsCurrent {
		p.state, p.added = rejoinAwaitingDurable, m.Configuration.Index
	}
	switch {
	case p.state == rejoinDiscardingTicket && m.Result.Err != nil:
		m.warn("could not remove the ticket of a repair", "", proto.ErrorText(m.Result.Err))
		return Finish{}
	case p.state == rejoinDiscardingTicket:
		m.LogLines = append(m.LogLines, core.LogLine{Action: "storage repaired", Fact: "the node is a member again, with a new incarnation", Term: m.Term})
		return Finish{}
	case p.state == rejoinAwaitingDurable && m.Durable >= p.added:
		p.state = rejoinDiscardingTicket
		return DiscardTicket{}
	default:
		return m.pause(m.HeartbeatInterval)
	}
}

// afterRemoval continues as any removed node would. The ticket stays, so that the node bootstraps no cluster, and
// its state machine follows no other.
func (p *rejoin) afterRemoval(m *StepContext, err error) Action {
	j := p.joining
	switch {
	case !m.Begins.Joins():
		m.emit(driver.NodeFailed{Err: fmt.Errorf("%w: %s; to have it added again, start it with Join", proto.ErrRemoved, proto.ErrorText(err))})
		return fail(err)
	case len(m.Peers) > 0:
		j.request = newJoinCluster(m.Settings).request
	default:
		p.state = rejoinAwaitingAddition
	}
	return m.pause(m.ElectionTimeout)
}
