package procedure

import proto "github.com/raft/raft/internal/proto"

// sendOutcomes sends lists of outcomes one after another. One that fails leaves only its own commands in doubt.
type sendOutcomes struct {
	to        proto.NodeID
	lists     [][]byte
	isCalling bool
	refusals  int // in a row, by a member that is overloaded
}

// NewSendOutcomes returns the procedure that sends encoded values of [proto.OutcomeList] to the member that waits for them.
func NewSendOutcomes(to proto.NodeID, lists [][]byte) Procedure {
	return &sendOutcomes{to: to, lists: lists}
}

func (p *sendOutcomes) Step(m *StepContext) Action {
	patience := 10 * m.ElectionTimeout
	if m.Ended != nil || m.Header.From == "" {
		return Finish{}
	}
	if p.isCalling {
		p.isCalling = false
		if proto.IsTemporary(m.Result.Err) && p.refusals < int(patience/m.HeartbeatInterval) {
			p.refusals++
			return m.pause(m.HeartbeatInterval)
		}
		if m.Result.Err == nil {
			p.refusals = 0
		}
		p.lists = p.lists[1:]
	}
	if len(p.lists) == 0 {
		return Finish{}
	}
	p.isCalling = true
	return AskPeer{Request: &proto.ForwardRequest{Header: m.headerTo(p.to), Kind: proto.ForwardOutcomes, Payload: p.lists[0]}, Timeout: patience}
}
