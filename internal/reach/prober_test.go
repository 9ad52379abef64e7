package reach

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

const timeout = 500 * time.Millisecond

// mesh is three probers. way says how long a probe and its answer take, or why they fail.
type mesh struct {
	now     time.Duration
	probers map[proto.NodeID]*Prober
	way     func(from, to proto.NodeID, size int) (time.Duration, error)
	ends    map[time.Duration][]func()
}

var abc = []proto.NodeID{"a", "b", "c"}

func newMesh() *mesh {
	m := &mesh{probers: map[proto.NodeID]*Prober{}, ends: map[time.Duration][]func(){}}
	m.harm(func(proto.NodeID, proto.NodeID, int) bool { return false }, 0, nil)
	for _, id := range abc {
		m.start(id)
	}
	return m
}

func (m *mesh) start(id proto.NodeID) {
	p := New(Settings{timeout / 5, timeout})
	p.SetPeers(m.now, slices.DeleteFunc(slices.Clone(abc), func(peer proto.NodeID) bool { return peer == id }))
	m.probers[id] = &p
}

func (m *mesh) harm(hits func(from, to proto.NodeID, size int) bool, takes time.Duration, err error) {
	m.way = func(from, to proto.NodeID, size int) (time.Duration, error) {
		if hits(from, to, size) {
			return takes, err
		}
		return time.Millisecond, nil
	}
}

// pass lets time pass, and calls each after every millisecond.
func (m *mesh) pass(d time.Duration, each ...func()) {
	for end := m.now + d; m.now < end; m.now += time.Millisecond {
		for _, end := range m.ends[m.now] {
			end()
		}
		for _, id := range abc {
			if p := m.probers[id]; m.now >= p.Alarm() {
				calls := p.Tick(m.now)
				for _, c := range calls {
					m.send(id, c)
				}
			}
		}
		for _, check := range each {
			check()
		}
	}
}

func (m *mesh) send(from proto.NodeID, c Call) {
	var response proto.PeerResponse
	takes, err := m.way(from, c.To, len(c.Payload))
	if takes > c.Timeout {
		takes, err = c.Timeout, context.DeadlineExceeded
	}
	if err == nil {
		response, err = m.probers[c.To].Answer(m.now, c.To, &proto.ForwardRequest{From: from, To: c.To, Payload: c.Payload})
	}
	p := m.probers[from]
	m.ends[m.now+takes] = append(m.ends[m.now+takes], func() { p.End(m.now, c, response, err) })
}

func seatOf(id proto.NodeID) Seat {
	return Seat{Self: id, Leader: "a", Voters: proto.Configuration{Incoming: abc}}
}

// cutOff returns the members that are, under the leader a.
func (m *mesh) cutOff() (ids string) {
	for _, id := range abc {
		if m.probers[id].Table().CutOff(seatOf(id)) != "" {
			ids += string(id)
		}
	}
	return ids
}

func around(id proto.NodeID) func(from, to proto.NodeID, _ int) bool {
	return func(from, to proto.NodeID, _ int) bool { return from == id || to == id }
}

// Otherwise each step of a rolling update would make the other members unready.
func TestRestartOfAFollowerCutsOffNoOther(t *testing.T) {
	for down := timeout / 2; down < 20*timeout; down += 330 * time.Millisecond {
		m := newMesh()
		onlyC := func() { require.Contains(t, []string{"", "c"}, m.cutOff(), "at %v, down for %v", m.now, down) }
		m.pass(down / 3)
		m.harm(around("c"), time.Millisecond, proto.ErrUnreachable)
		m.pass(down, onlyC)
		m.harm(around(""), 0, nil)
		m.start("c")
		m.pass(8*timeout, onlyC)
		require.Empty(t, m.cutOff())
	}
}

func TestMemberThatStartsWithoutALinkIsNeverReady(t *testing.T) {
	m := newMesh()
	m.pass(timeout)
	m.harm(func(from, to proto.NodeID, _ int) bool { return from == "c" && to == "b" }, time.Hour, nil)
	m.start("c")
	m.pass(40*timeout, func() { require.Equal(t, "c", m.cutOff(), "at %v", m.now) })
}

func TestTransportThatForwardsNothingCutsOffNobody(t *testing.T) {
	m := newMesh()
	m.harm(func(proto.NodeID, proto.NodeID, int) bool { return true }, time.Millisecond, errors.New("not implemented"))
	m.pass(timeout)
	m.pass(20*timeout, func() { require.Empty(t, m.cutOff()) })
	require.Zero(t, m.probers["b"].Table().Delay(seatOf("b")), "it has no measure, and is not unreachable either")
}
