package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/addresses"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// What a driver tells its prober. A replica on a host uses the probes of the host instead.

// probes is the prober of a node, with its calls under way.
type probes struct {
	reach.Prober
	calls map[*proto.ForwardRequest]reach.Call

	hasLostMajority bool // as of the last batch of steps

	// What the peers were chosen for.
	reconfigured uint64
	leader       proto.NodeID
	usesHost     bool
}

// usesProbesOfHost reports whether a host probes all members. It does not in group 0, whose members may be plain nodes,
// unless other groups have them too.
func (d *Driver) usesProbesOfHost() bool {
	c := d.core
	lacksLink := func(m proto.Member) bool { return m.ID != c.ID() && d.links().To(m.ID).Peer == "" }
	return d.isHosted && (c.Settings().Group != 0 || !slices.ContainsFunc(c.Configuration().Members, lacksLink))
}

func (d *Driver) reach() reach.Table {
	if d.probes.usesHost {
		return d.host.Reach
	}
	return d.probes.Table()
}

func (d *Driver) seat() reach.Seat {
	c := d.core
	return reach.Seat{Self: c.ID(), Leader: c.Leader(), Voters: c.Configuration()}
}

// reachDelay returns HeartbeatResponse.Reach.
func (d *Driver) reachDelay() time.Duration {
	if d.settings.SkipsProbes {
		return 0
	}
	return d.reach().Delay(d.seat())
}

// cutOff says why this node's links keep it from being ready, or returns "".
func (d *Driver) cutOff() string {
	if d.settings.SkipsProbes || d.core.Configuration().Index == 0 { // it knows no member that it could call
		return ""
	}
	return d.reach().CutOff(d.seat())
}

// linkReport is what a leader acts on even while it sleeps.
type linkReport struct {
	hasLostLeader bool // this node hears from a leader that it cannot call
	lacksMajority bool // HeartbeatResponse.Reach is reach.Never
}

func (d *Driver) linkReport(delay time.Duration) linkReport {
	return linkReport{hasLostLeader: d.reach().To(d.core.Leader()).IsLost, lacksMajority: delay == reach.Never}
}

func (d *Driver) advanceProbes(now time.Duration) {
	c, p := d.core, &d.probes
	if usesHost := d.usesProbesOfHost(); usesHost != p.usesHost || !usesHost && (p.reconfigured != c.Reconfigured() || p.leader != c.Leader()) {
		p.reconfigured, p.leader, p.usesHost = c.Reconfigured(), c.Leader(), usesHost
		p.SetPeers(now, d.probedPeers())
	}
	if now >= p.Alarm() {
		d.sendProbes(now)
	}
	p.hasLostMajority = c.Role() != proto.Leader && d.reach().HasLostPeer() && d.reach().HasLostMajority(d.seat())
}

func (d *Driver) sendProbes(now time.Duration) {
	c, p := d.core, &d.probes
	calls := p.Tick(now)
	for _, call := range calls {
		request := &proto.ForwardRequest{Header: c.Header(call.To, 0), Kind: proto.ForwardProbe, Payload: call.Payload}
		put(&p.calls, request, call)
		d.work.Requests = append(d.work.Requests, core.Request{To: call.To, Message: request, Term: c.Term(), Timeout: call.Timeout})
	}
}

// probedPeers returns the voters and the leader. A leader probes its learners too, so that it can say what is wrong with them.
func (d *Driver) probedPeers() (peers []proto.NodeID) {
	c := d.core
	if d.probes.usesHost || d.settings.SkipsProbes {
		return nil
	}
	for _, m := range c.Configuration().Members {
		if c.Role() == proto.Leader || c.Configuration().Votes(m.ID) {
			peers = append(peers, m.ID)
		}
	}
	peers = Without(Without(append(peers, c.Leader()), ""), c.ID())
	slices.Sort(peers)
	return slices.Compact(peers)
}

func (d *Driver) handleProbeAnswer(now time.Duration, request *proto.ForwardRequest, e *core.ResponseReceived) {
	p := &d.probes
	if finding := p.End(now, p.calls[request], e.Response, e.Err); finding != "" {
		d.core.Warn("link is unfit", e.From, "%s", finding)
	}
	drop(&p.calls, request)
	if leader := d.core.Leader(); leader != "" && leader != d.core.ID() && leader != e.From { // no other call tests that address
		d.addresses.RecordResult(e.From, e.Err, addresses.TriesPerAddress)
	}
}

func (d *Driver) answerProbe(now time.Duration, request *proto.ForwardRequest, respond proto.Responder) {
	response, err := d.probes.Answer(now, d.core.ID(), request)
	d.work.Replies = append(d.work.Replies, core.Reply{Respond: respond, Response: response, Err: err})
}
