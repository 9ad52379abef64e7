package reach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

const timeout = 500 * time.Millisecond

// mesh is three probers. way says how long a probe and its answer take, or why they fail.
type mesh struct {
	now      time.Duration
	probers  map[proto.NodeID]*Prober
	way      func(from, to proto.NodeID, size int) (time.Duration, error)
	ends     map[time.Duration][]func()
	findings []string
	calls    int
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
	m.calls++
	var response proto.PeerResponse
	takes, err := m.way(from, c.To, len(c.Payload))
	if takes > c.Timeout {
		takes, err = c.Timeout, context.DeadlineExceeded
	}
	if err == nil {
		response, err = m.probers[c.To].Answer(m.now, c.To, &proto.ForwardRequest{From: from, To: c.To, Payload: c.Payload})
	}
	p := m.probers[from]
	m.ends[m.now+takes] = append(m.ends[m.now+takes], func() {
		if finding := p.End(m.now, c, response, err); finding != "" {
			m.findings = append(m.findings, fmt.Sprint(from, c.To, ": ", finding))
		}
	})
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

func TestWhoIsCutOff(t *testing.T) {
	refused := fmt.Errorf("%w: refused", proto.ErrUnreachable)
	for name, c := range map[string]struct {
		hits    func(from, to proto.NodeID, size int) bool
		takes   time.Duration
		err     error
		want    string
		finding string
	}{
		"a follower is down":         {around("c"), time.Hour, nil, "c", ""},
		"a follower cannot dial":     {func(from, _ proto.NodeID, _ int) bool { return from == "c" }, time.Millisecond, refused, "c", ""},
		"the leader refuses dials":   {func(_, to proto.NodeID, _ int) bool { return to == "a" }, time.Millisecond, refused, "bc", ""},
		"the leader cannot dial":     {func(from, _ proto.NodeID, _ int) bool { return from == "a" }, time.Millisecond, refused, "a", ""},
		"the followers are apart":    {func(from, to proto.NodeID, _ int) bool { return from != "a" && to != "a" }, time.Hour, nil, "bc", ""},
		"a follower is distant":      {around("c"), 260 * time.Millisecond, nil, "c", "raise ElectionTimeout to 780ms"},
		"a follower has a wrong MTU": {func(from, to proto.NodeID, size int) bool { return around("c")(from, to, 0) && size > 9000 }, time.Hour, nil, "c", "MTU"},
		"links are only slow":        {func(_, _ proto.NodeID, size int) bool { return size > 9000 }, 900 * time.Millisecond, nil, "", ""},
		"a peer knows no probes":     {around("c"), time.Millisecond, &proto.RemoteError{Code: proto.CodeUnsupported}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh()
			m.pass(timeout)
			require.Empty(t, m.cutOff())
			m.harm(c.hits, c.takes, c.err)
			m.pass(16*timeout, func() {
				for _, id := range m.cutOff() {
					require.Contains(t, c.want, string(id), "at %v", m.now)
				}
			})
			require.Equal(t, c.want, m.cutOff())
			if c.finding == "" {
				require.Empty(t, m.findings)
			} else {
				require.Len(t, m.findings, 4, "once at each end of both links")
				require.Contains(t, m.findings[0], c.finding)
				require.Contains(t, m.probers["a"].Table().To("c").Finding(), c.finding)
			}
			m.harm(around(""), 0, nil)
			m.pass(8 * timeout)
			require.Empty(t, m.cutOff())
		})
	}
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

func TestIdleLinkCarriesOneProbeInFourTimeouts(t *testing.T) {
	m := newMesh()
	m.pass(40 * timeout)
	require.Equal(t, 6*10, m.calls)
}

func TestFlappingMemberRemembersItsLostLink(t *testing.T) {
	for _, away := range []time.Duration{3 * timeout, 12 * timeout} {
		m := newMesh()
		isApart := func(from, to proto.NodeID, _ int) bool { return from != "a" && to != "a" }
		isCutOff := func() { require.Contains(t, m.cutOff(), "c", "at %v, away for %v", m.now, away) }
		m.pass(timeout)
		m.harm(isApart, time.Hour, nil)
		m.pass(16 * timeout)
		for range 10 {
			m.harm(around("c"), time.Hour, nil)
			m.pass(away, isCutOff)
			m.harm(isApart, time.Hour, nil)
			m.pass(5*timeout, isCutOff)
		}
	}
}
