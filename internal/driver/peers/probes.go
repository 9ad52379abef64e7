package peers

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// probes is the prober of a node, with its calls under way. A replica on a host uses the probes of the host instead.
type probes struct {
	reach.Prober
	calls map[*proto.ForwardRequest]reach.Call

	hasLostMajority bool       // as of the last batch of steps
	told            linkReport // as it was last sent

	// What the peers were chosen for.
	reconfigured uint64
	leader       proto.NodeID
	usesHost     bool
}

// linkReport is what a leader acts on even while it sleeps.
type linkReport struct {
	hasLostLeader bool // this node hears from a leader that it cannot call
	lacksMajority bool // HeartbeatResponse.Reach is reach.Never
}

// usesProbesOfHost reports whether a host probes all members. It does not in group 0, whose members may be plain nodes,
// unless other groups have them too.
func usesProbesOfHost(t *part.Turn) bool {
	lacksLink := func(m proto.Member) bool { return m.ID != t.ID() && t.Links().To(m.ID).Peer == "" }
	return t.IsHosted && (t.Settings().Group != 0 || !slices.ContainsFunc(t.Configuration().Members, lacksLink))
}

// Reach returns what the probes have shown.
func (p *Peers) Reach(t *part.Turn) reach.Table {
	if p.probes.usesHost {
		return t.Host.Reach
	}
	return p.probes.Table()
}

func seatOf(t *part.Turn) reach.Seat {
	return reach.Seat{Self: t.ID(), Leader: t.Leader(), Voters: t.Configuration()}
}

// CutOff says why this node's links keep it from being ready, or returns "".
func (p *Peers) CutOff(t *part.Turn) string {
	if p.settings.SkipsProbes || t.Configuration().Index == 0 { // it knows no member that it could call
		return ""
	}
	return p.Reach(t).CutOff(seatOf(t))
}

// HasLostMajority reports whether a node that does not lead can call no majority.
func (p *Peers) HasLostMajority() bool { return p.probes.hasLostMajority }

func (p *Peers) linkReport(t *part.Turn) (report linkReport, delay time.Duration) {
	if !p.settings.SkipsProbes {
		delay = p.Reach(t).Delay(seatOf(t))
	}
	return linkReport{p.Reach(t).To(t.Leader()).IsLost, delay == reach.Never}, delay
}

// Report writes the links into the answer to a heartbeat.
func (p *Peers) Report(t *part.Turn, answer *proto.HeartbeatResponse) {
	told, delay := p.linkReport(t)
	p.probes.told, answer.Reach, answer.CannotCall = told, uint64(delay), told.hasLostLeader
}

// HasNews reports whether the next one would make the leader act.
func (p *Peers) HasNews(t *part.Turn) bool {
	present, _ := p.linkReport(t)
	return present != p.probes.told
}

func (p *Peers) advanceProbes(t *part.Turn) {
	s := &p.probes
	if usesHost := usesProbesOfHost(t); usesHost != s.usesHost || !usesHost && (s.reconfigured != t.Reconfigured() || s.leader != p.callableLeader(t)) {
		s.reconfigured, s.leader, s.usesHost = t.Reconfigured(), p.callableLeader(t), usesHost
		linked, needed := p.probed(t)
		s.SetPeers(t.Now, linked)
		s.SetNeeded(t.Now, needed)
	}
	if t.Now >= s.Alarm() {
		for _, call := range s.Tick(t.Now) {
			request := &proto.ForwardRequest{Header: t.Header(call.To, 0), Kind: proto.ForwardProbe, Payload: call.Payload}
			part.Put(&s.calls, request, call)
			t.Ask(call.To, request, call.Timeout)
		}
	}
	s.hasLostMajority = !t.Leads() && p.Reach(t).HasLostPeer() && p.Reach(t).HasLostMajority(seatOf(t))
}

// callableLeader returns the leader, or "" while this node lacks its address, as a new one does until it has the log. Probes
// could only fail meanwhile, and each failure puts off the next probe.
func (p *Peers) callableLeader(t *part.Turn) proto.NodeID {
	if p.book.Names(t.Leader()) || t.Configuration().Slot(t.Leader()).IsMember() {
		return t.Leader()
	}
	return ""
}

// probed returns the peers that this node needs, and those together with the voters, which it may need next.
func (p *Peers) probed(t *part.Turn) (linked, needed []proto.NodeID) {
	if p.probes.usesHost || p.settings.SkipsProbes {
		return nil, nil
	}
	seat := seatOf(t)
	seat.Leader = p.callableLeader(t)
	needed = seat.Needs()
	linked = part.Without(slices.Concat(needed, t.Configuration().Incoming, t.Configuration().Outgoing), t.ID())
	slices.Sort(linked)
	return slices.Compact(linked), needed
}

// NoteProbed records the result of a probe.
func (p *Peers) NoteProbed(t *part.Turn, request *proto.ForwardRequest, e *core.ResponseReceived) {
	if finding := p.probes.End(t.Now, p.probes.calls[request], e.Response, e.Err); finding != "" {
		t.Warn("link is unfit", e.From, "%s", finding)
	}
	part.Drop(&p.probes.calls, request)
}

// AnswerProbe answers that of a peer.
func (p *Peers) AnswerProbe(t *part.Turn, request *proto.ForwardRequest, respond proto.Responder) {
	response, err := p.probes.Answer(t.Now, t.ID(), request)
	t.Answer(respond, response, err)
}
