package reach

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

const timeout = 500 * time.Millisecond

// mesh is the probers of voters, under the leader a. way says how long a probe and its answer take, or why they fail.
type mesh struct {
	now     time.Duration
	ids     []proto.NodeID
	members []proto.Member
	probers map[proto.NodeID]*Prober
	way     func(from, to proto.NodeID, size int) (time.Duration, error)
	ends    map[time.Duration][]func()
}

func newMesh(voters int) *mesh {
	m := &mesh{probers: map[proto.NodeID]*Prober{}, ends: map[time.Duration][]func(){}}
	m.harm(func(proto.NodeID, proto.NodeID, int) bool { return false }, 0, nil)
	for i := range voters {
		m.ids = append(m.ids, proto.NodeID('a'+rune(i)))
		m.members = append(m.members, proto.Member{ID: m.ids[i], Role: proto.Voter})
	}
	for _, id := range m.ids {
		m.start(id)
	}
	return m
}

func (m *mesh) start(id proto.NodeID) {
	p := New(Settings{timeout / 5, timeout})
	p.SetPeers(m.now, slices.DeleteFunc(slices.Clone(m.ids), func(peer proto.NodeID) bool { return peer == id }))
	p.SetNeeded(m.now, m.seatOf(id).Needs())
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
		for _, id := range m.ids {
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

func (m *mesh) seatOf(id proto.NodeID) Seat {
	return Seat{Self: id, Leader: "a", Voters: proto.Configuration{Incoming: m.ids, Members: m.members}}
}

// cutOff returns the members that are.
func (m *mesh) cutOff() (ids string) {
	for _, id := range m.ids {
		if m.probers[id].Table().CutOff(m.seatOf(id)) != "" {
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
		m := newMesh(3)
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
	m := newMesh(3)
	m.pass(timeout)
	m.harm(func(from, to proto.NodeID, _ int) bool { return from == "c" && to == "b" }, time.Hour, nil)
	m.start("c")
	m.pass(40*timeout, func() { require.Equal(t, "c", m.cutOff(), "at %v", m.now) })
}

func TestTransportThatForwardsNothingCutsOffNobody(t *testing.T) {
	m := newMesh(3)
	m.harm(func(proto.NodeID, proto.NodeID, int) bool { return true }, time.Millisecond, errors.New("not implemented"))
	m.pass(timeout)
	m.pass(20*timeout, func() { require.Empty(t, m.cutOff()) })
	require.Zero(t, m.probers["b"].Table().Delay(m.seatOf("b")), "it has no measure, and is not unreachable either")
}

func TestNeeds(t *testing.T) {
	ids := func(letters string) (ids []proto.NodeID) {
		for _, letter := range letters {
			ids = append(ids, proto.NodeID(letter))
		}
		return ids
	}
	for _, c := range []struct{ self, leader, incoming, outgoing, want string }{
		{"b", "a", "ab", "", "a"},
		{"b", "a", "abc", "", "ac"},
		{"b", "a", "abcdefg", "", "acde"},
		{"f", "a", "abcdefg", "", "abcg"},
		{"x", "a", "abcdefg", "", "a"},
		{"x", "", "abc", "", "abc"},
		{"a", "a", "abc", "", "bcx"},
		{"b", "a", "abcde", "fghij", "acdfgh"},
	} {
		voters := proto.Configuration{Incoming: ids(c.incoming), Outgoing: ids(c.outgoing)}
		for _, id := range ids(c.incoming + c.outgoing + "x") {
			voters.Members = append(voters.Members, proto.Member{ID: id})
		}
		require.Equal(t, ids(c.want), Seat{proto.NodeID(c.self), proto.NodeID(c.leader), voters}.Needs(), "%+v", c)
	}
}

func links(from, to string) func(proto.NodeID, proto.NodeID, int) bool {
	return func(a, b proto.NodeID, _ int) bool {
		return strings.Contains(from, string(a)) && strings.Contains(to, string(b))
	}
}

// Among eleven voters b needs a, and c to g. Its links to h, i, j and k rest when they break.
func TestVoterOfManyIsCutOffInTime(t *testing.T) {
	for name, leaderLacks := range map[string]string{"the leader reaches all": "", "the leader does not": "ghijk"} {
		for phase := time.Duration(0); phase < periodTimeouts*timeout; phase += 3 * timeout {
			m := newMesh(11)
			m.pass(periodTimeouts*timeout + phase + 10*time.Millisecond)
			m.harm(func(from, to proto.NodeID, size int) bool {
				return links("b", "ghijk")(from, to, size) || links("a", leaderLacks)(from, to, size)
			}, time.Hour, nil)
			m.pass(16 * timeout)
			for range 6 {
				require.Equal(t, "b", m.cutOff(), "%s, at %v", name, m.now)
				m.pass(timeout)
			}
		}
	}
}

func TestRestingLinkThatBreaksIsFound(t *testing.T) {
	m := newMesh(9)
	m.pass(timeout)
	m.harm(func(from, to proto.NodeID, size int) bool { return from == "b" && to == "i" && size > 1400 }, time.Hour, nil)
	m.pass((3*periodTimeouts + lossTimeouts) * timeout)
	require.Contains(t, m.probers["b"].Table().To("i").Finding(), "MTU")
	require.Empty(t, m.cutOff())
}

// A leader would otherwise hand over to it for the sake of times that no longer hold.
func TestRestingLinksAreTimedOnceTheNeededAreSlow(t *testing.T) {
	m := newMesh(9)
	m.pass(timeout)
	m.harm(links("b", "acdefghi"), timeout/4, nil)
	m.pass(periodTimeouts * timeout)
	for _, l := range m.probers["b"].Table() {
		require.Equal(t, timeout/4, l.took, l.Peer)
	}
}

func TestNoLinkRestsWhileANeededOneFails(t *testing.T) {
	m := newMesh(11)
	m.pass(timeout)
	m.harm(links("b", "chijk"), time.Millisecond, proto.ErrUnreachable)
	m.pass(periodTimeouts * timeout)
	for _, peer := range "hijk" {
		require.NotEmpty(t, m.probers["b"].Table().To(proto.NodeID(peer)).Failure, string(peer))
	}
}

// The whole padding would hold up the heartbeats of a thin link for an election timeout.
func TestThinLinkGetsLessPadding(t *testing.T) {
	m, largest := newMesh(3), 0
	atRate := func(rate, mtu int) {
		m.way = func(_, _ proto.NodeID, size int) (time.Duration, error) {
			if largest = max(largest, size); size > mtu {
				return time.Hour, nil
			}
			return time.Duration(100+size*1000/rate) * time.Millisecond, nil
		}
		m.pass(20 * timeout)
		largest = 0
		m.pass(20 * timeout)
	}
	atRate(20<<10, 1<<20)
	require.Less(t, largest, proto.ProbeBytes/4)
	require.InDelta(t, 600*time.Millisecond, m.probers["a"].Table().To("b").took, float64(20*time.Millisecond), "as for the whole padding")
	require.Empty(t, m.cutOff())

	atRate(4<<10, 1<<20)
	require.NotEmpty(t, m.cutOff())

	atRate(10<<20, 9000)
	require.NotEmpty(t, m.cutOff(), "a part of the padding passes a wrong MTU")

	atRate(10<<20, 1<<20)
	require.Greater(t, largest, proto.ProbeBytes)
	require.Empty(t, m.cutOff())
}
