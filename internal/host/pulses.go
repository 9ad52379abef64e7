package host

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raft/raft/internal/host/pulse"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
	"github.com/raft/raft/internal/replica"
)

// pulses connects the replicas to the links of their host.
type pulses struct {
	mu            sync.Mutex // guards what follows; taken before the host's other locks
	exchange      *pulse.Exchange
	prober        reach.Prober
	reach         reach.Table          // a copy of the prober's, for the replicas
	shared        map[proto.NodeID]int // how many groups have each peer as a member
	needed        map[proto.NodeID]int // how many need the link to each, see [reach.Seat.Needs]
	sharing       []proto.NodeID       // the shared peers, as the exchange knows them; never changed
	hasOtherPeers bool                 // than the exchange knows
	rolls         map[proto.NodeID]*roll
	lost          map[proto.NodeID]bool // for the log
	stall         stallWatch
	isDraining    bool
	isStopping    bool
	isEnded       bool
}

// Epoch returns the moment, just before now, from which [Env.Now] should count. Hosts whose wall clocks agree then send
// their pulses together, and each wakes once for all of them. Nothing else depends on that.
func Epoch(now time.Time, heartbeatInterval, electionTimeout time.Duration) time.Time {
	period := pulse.Settings{HeartbeatInterval: heartbeatInterval, ElectionTimeout: electionTimeout}.Period()
	return now.Add(-now.Sub(now.Truncate(period))) // Truncate alone would drop the monotonic clock
}

// Pulse does what is due by time, and returns when it must be called again.
func (h *Host) Pulse() (alarm time.Duration) {
	alarm = replica.NoAlarm
	var sharing []proto.NodeID
	isRunning := false
	h.withLinks(func(p *pulses, now time.Duration) {
		if p.hasOtherPeers {
			p.hasOtherPeers, p.sharing = false, proto.SortedKeys(p.shared)
			p.exchange.SetPeers(proto.SortedKeys(p.shared))
			p.prober.SetPeers(now, proto.SortedKeys(p.shared))
			maps.DeleteFunc(p.rolls, func(peer proto.NodeID, _ *roll) bool { return p.shared[peer] == 0 })
			maps.DeleteFunc(p.lost, func(peer proto.NodeID, _ bool) bool { return p.shared[peer] == 0 })
		}
		sharing, isRunning = p.sharing, true
		p.stall.sample(now, &h.writer, h.settings.ElectionTimeout)
		alarm = p.exchange.Tick(now, h.stall() > 0)
	})
	if isRunning {
		alarm = min(alarm, h.advanceRosters(sharing), h.advanceStateCheck())
	}
	return alarm
}

// stall returns [part.Host.Stall]. The lock of the pulses is held.
func (h *Host) stall() time.Duration {
	if wait := h.pulses.stall.wait; wait >= h.settings.DiskStallLimit {
		return wait
	}
	return 0
}

// withLinks changes the links, and carries out the effects. It does nothing once [Host.Stop] has ended the links.
func (h *Host) withLinks(change func(p *pulses, now time.Duration)) {
	p := &h.pulses
	p.mu.Lock()
	if p.isEnded {
		p.mu.Unlock()
		return
	}
	now := h.env.Now()
	change(p, now)
	probes, isNews := p.advanceProbes(now) // ticks come often enough for them
	e := p.exchange.TakeEffects()
	state := &replica.HostState{Links: p.exchange.Links(), IsDraining: p.isDraining, Stall: h.stall(), Unasked: p.exchange.Unasked(), Reach: p.reach}
	h.Budgets.Host.Store(state)
	for _, n := range e.Notices {
		if t := h.serving(n.Group); t != nil {
			t.replica.ReceiveNotice(n)
		}
	}
	h.reportPeers(&e, state.Links)
	h.advanceRolls(now, e.Returned, state)
	for i := range e.Calls {
		e.Calls[i].Address, e.Calls[i].Cluster, e.Calls[i].Unasked = h.settings.Address, h.settings.Cluster, h.unasked(e.Calls[i])
		e.Calls[i].Groups = h.unlisted(e.Calls[i])
	}
	p.mu.Unlock()
	for _, c := range e.Calls {
		h.sendPulse(c)
	}
	for _, c := range probes {
		h.sendProbe(c)
	}
	if isNews {
		e.Woken = append(e.Woken, h.groupsWithLeader()...)
	}
	h.wake(e.Woken)
	if e.NeedsTick {
		h.env.WakePulser()
	}
}

// groupsWithLeader leaves out those that can do nothing about a link.
func (h *Host) groupsWithLeader() []proto.GroupID {
	return slices.DeleteFunc(h.groups(), func(group proto.GroupID) bool {
		t := h.serving(group)
		return t == nil || !t.replica.KnowsLeader()
	})
}

func (h *Host) wake(groups []proto.GroupID) {
	for _, group := range groups {
		if t := h.serving(group); t != nil {
			t.replica.Wake()
		}
	}
}

func (h *Host) reportPeers(e *pulse.Effects, links *proto.Links) {
	lost := h.pulses.lost
	for _, peer := range e.Lost {
		lost[peer] = true
		h.env.ReportPeer(peer, false)
	}
	for _, peer := range e.Returned {
		if lost[peer] && links.To(peer).ID != 0 {
			h.env.ReportPeer(peer, true)
		}
		delete(lost, peer)
	}
}

func (h *Host) sendPulse(c pulse.Call) {
	request := &proto.ForwardRequest{From: h.settings.ID, To: c.To, Kind: proto.ForwardPulse, Payload: c.Marshal()}
	address := h.routes.Address(c.To)
	h.env.SendPulse(request, h.settings.ElectionTimeout/2, func(response proto.PeerResponse, err error) {
		var answer proto.PulseAnswer
		if r, ok := response.(*proto.ForwardResponse); ok {
			err = answer.Unmarshal(r.Payload)
		}
		h.withLinks(func(p *pulses, now time.Duration) {
			if isRefused := err != nil && takesNoPulses(err); err != nil {
				p.exchange.Failed(now, c, isRefused)
				if !isRefused {
					h.routes.NoteResult(c.To, address, err)
				}
				return
			}
			p.exchange.Answered(now, c, answer)
			if p.exchange.HasLeadersOn(c.To) {
				h.routes.NoteResult(c.To, address, nil)
			} else {
				h.routes.NoteHeard(c.To, address)
			}
			if r := p.rolls[c.To]; r != nil {
				r.window = int64(min(max(1, answer.Window), uint64(h.settings.MaxGroups)))
				if c.Link == h.Budgets.Host.Load().Links.To(c.To).ID { // another link may lead to another run of the peer
					r.noteListed(c.Groups)
				}
			}
		})
	})
}

// takesNoPulses reports whether a pulse has failed although the peer may run.
func takesNoPulses(err error) bool {
	return proto.IsRefusalOfOneGroup(err) && !proto.IsTemporary(err) || errors.Is(err, proto.ErrUnsupported) || errors.Is(err, proto.ErrInvalidMessage)
}

// answerPulse answers the pulse of a peer.
func (h *Host) answerPulse(request *proto.ForwardRequest) (proto.PeerResponse, error) {
	from, id := request.From, h.settings.ID
	if request.To != id || from == id || !proto.IsValidID(from) {
		return nil, fmt.Errorf("%w: a host heartbeat from %q to %q arrived at %q", proto.ErrWrongNode, from, request.To, id)
	}
	var received proto.Pulse
	if err := received.Unmarshal(request.Payload); err != nil {
		return nil, err
	}
	switch known := h.routes.Address(from); {
	case known == "" || known == received.Address:
	case received.Cluster != h.settings.Cluster: // a copy of the peer, whose heartbeats are not awaited
		received.Unasked = 0
	case h.Budgets.Host.Load().Links.To(from).ID == 0:
		h.routes.Suggest(from, received.Address)
	}
	if received.Cluster == h.settings.Cluster {
		h.noteGroupsOn(from, received.Groups)
	}
	var answer proto.PulseAnswer
	h.withLinks(func(p *pulses, now time.Duration) {
		answer = p.exchange.Receive(now, from, received)
		answer.IsOneWay = p.shared[from] == 0
		answer.IsDraining = p.isDraining || p.isStopping
		if p.exchange.HasFollowersOn(from, received.Link) {
			h.routes.NoteLeader(from, received.Address)
		}
	})
	return &proto.ForwardResponse{Payload: answer.Marshal()}, nil
}

// sendNotices queues the notices of a replica.
func (h *Host) sendNotices(notices []proto.RoutedNotice) {
	p := &h.pulses
	p.mu.Lock()
	for _, n := range notices {
		p.exchange.Send(n)
	}
	woken := p.exchange.TakeEffects().Woken
	p.mu.Unlock()
	h.wake(woken)
}

// Links returns the links on which this host sends pulses, in the order of their peers. The slice must not be changed.
func (h *Host) Links() []proto.Link { return h.Budgets.Host.Load().Links.Out }

// isLinked is [route.Settings.IsLinked].
func (h *Host) isLinked(peer proto.NodeID, after time.Duration) bool {
	link := h.Budgets.Host.Load().Links.To(peer)
	return link.ID != 0 && !link.IsOneWay && link.HeardAt > after
}

// SetDraining makes the host hand over all leadership and refuse new replicas, or ends that.
func (h *Host) SetDraining(isDraining bool) {
	h.withLinks(func(p *pulses, _ time.Duration) { p.isDraining = isDraining })
	h.wake(h.groups())
}

// IsDraining reports what was last set.
func (h *Host) IsDraining() bool { return h.Budgets.Host.Load().IsDraining }

// SetMembers records who belongs to the replica's group, and whose links it needs. The members of all groups get pulses, except
// those of a running replica of group 0, which may be plain nodes. The slice must not change afterwards.
func (t *Tenant) SetMembers(members []proto.NodeID, leader proto.NodeID, c proto.Configuration) {
	if t.Group == 0 {
		members = nil
	}
	t.pulseTo(members, reach.Seat{Self: t.host.settings.ID, Leader: leader, Voters: c}.Needs())
}

// pulseTo replaces the hosts that get pulses and probes for the sake of this tenant.
func (t *Tenant) pulseTo(members, needed []proto.NodeID) {
	h, p := t.host, &t.host.pulses
	p.mu.Lock()
	defer p.mu.Unlock()
	recount := func(counts map[proto.NodeID]int, from, to []proto.NodeID) (hasOtherPeers bool) {
		count := func(ids []proto.NodeID, change int) {
			for _, id := range ids {
				before := len(counts)
				if counts[id] += change; counts[id] == 0 || id == h.settings.ID {
					delete(counts, id)
				}
				hasOtherPeers = hasOtherPeers || len(counts) != before
			}
		}
		count(to, 1)
		count(from, -1)
		return hasOtherPeers
	}
	if recount(p.needed, t.needed, needed) {
		p.prober.SetNeeded(h.env.Now(), proto.SortedKeys(p.needed))
	}
	hadPeers := len(p.shared) > 0
	p.hasOtherPeers = recount(p.shared, t.members, members) || p.hasOtherPeers
	if hasPeers := len(p.shared) > 0; hasPeers != hadPeers {
		h.setHasPeers(hasPeers)
	}
	t.members, t.needed = members, needed
	if p.hasOtherPeers {
		h.env.WakePulser()
	}
}
