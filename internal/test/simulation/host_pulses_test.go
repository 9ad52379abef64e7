package simulation

import (
	"cmp"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
)

// The timers of a simulated host, and the way of its pulses.

// hosted returns the machine's node of the highest group, because group 0 may have plain nodes. It is frozen whenever the process is.
func (m *hostMachine) hosted() *node {
	return slices.MaxFunc(m.replicas, func(a, b *node) int { return cmp.Compare(a.group, b.group) })
}

// unlessFrozen calls do at once, or when the process continues.
func (m *hostMachine) unlessFrozen(do func()) {
	if m.hosted().frozen {
		m.later(m.upTo(heartbeatInterval), func() { m.unlessFrozen(do) })
	} else {
		do()
	}
}

func (e hostEnv) WakePulser() { e.m.pulseAfter(e.m.upTo(200 * time.Microsecond)) }

func (m *hostMachine) pulseAfter(wait time.Duration) {
	m.pulseAlarms++
	alarm := m.pulseAlarms
	m.later(wait, func() {
		m.unlessFrozen(func() {
			if alarm != m.pulseAlarms {
				return
			}
			if next := m.shared.Pulse(); alarm == m.pulseAlarms {
				m.pulseAfter(m.clock.Until(next))
			}
		})
	})
}

func (m *hostMachine) watchRoom() {
	m.shared.WatchSpace()
	m.later(host.SpaceTimeouts*electionTimeout, m.watchRoom)
}

func (e hostEnv) ReportPeer(peer proto.NodeID, isLinked bool) {
	e.m.note(map[bool]string{false: "links that ended", true: "links that returned"}[isLinked], string(peer))
}

// SendPulse lets the network lose, delay and double a pulse and its answer.
func (e hostEnv) SendPulse(request *proto.ForwardRequest, timeout time.Duration, done proto.Responder) {
	m, process, hasEnded := e.m, e.m.process, false
	end := func(response proto.PeerResponse, err error) {
		if !hasEnded && m.process == process && m.shared != nil {
			hasEnded = true
			m.unlessFrozen(func() { done(response, err) })
		}
	}
	timer := m.world.After(timeout, func() { end(nil, errTimeout) })
	to := m.hosted().find(request.To).host
	if to == nil {
		return
	}
	if m.network.RefusesDials(m.number, to.number) {
		m.world.After(time.Millisecond, func() { end(nil, errRefused) })
		return
	}
	respond := func(response proto.PeerResponse, err error) {
		m.network.Send(to.number, m.number, response, func() {
			timer.Cancel()
			end(response, asReceived(request, err))
		})
	}
	m.network.Send(m.number, to.number, request, func() {
		if to.shared != nil {
			to.unlessFrozen(func() { to.shared.Receive(request, respond) })
		}
	})
}

func (e hostEnv) ReportLink(peer proto.NodeID, _ string) { e.m.note("link is unfit", string(peer)) }
