package pulse

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

var settings = Settings{HeartbeatInterval: time.Second, ElectionTimeout: 4 * time.Second}

// pair is a host a that sends pulses to a host b.
type pair struct {
	t    *testing.T
	a, b *Exchange
	now  time.Duration
	link uint64
}

func newPair(t *testing.T) *pair {
	p := &pair{t: t, a: New(settings, 100), b: New(settings, 200)}
	p.a.SetPeers([]proto.NodeID{"b"})
	return p
}

// newSleepingPair returns a linked pair. Group 1 sleeps at both ends.
func newSleepingPair(t *testing.T) *pair {
	p := newPair(t)
	p.complete(p.nextCall())
	p.link = p.a.Links().To("b").ID
	p.notify(proto.SleepNotice{Group: 1, Sleeps: true})
	p.complete(p.nextCall())
	return p
}

// notify sends a notice from both ends.
func (p *pair) notify(n proto.SleepNotice) {
	p.a.Send(proto.RoutedNotice{Peer: "b", Link: p.link, IsOfLeader: true, SleepNotice: n})
	p.b.Send(proto.RoutedNotice{Peer: "a", Link: p.link, SleepNotice: n})
}

func (p *pair) tick() (a, b Effects) {
	p.now += time.Second
	p.a.Tick(p.now, false)
	p.b.Tick(p.now, false)
	return p.a.TakeEffects(), p.b.TakeEffects()
}

func (p *pair) nextCall() Call {
	a, _ := p.tick()
	require.Len(p.t, a.Calls, 1)
	return a.Calls[0]
}

func (p *pair) complete(c Call) (a, b Effects) {
	p.a.Answered(p.now, c, p.b.Receive(p.now, "a", c.Pulse))
	return p.a.TakeEffects(), p.b.TakeEffects()
}

func TestSilenceEndsALinkForGood(t *testing.T) {
	p := newSleepingPair(t)
	late := p.nextCall()
	p.tick()
	p.tick()
	a, b := p.tick()
	require.Equal(t, []proto.GroupID{1}, a.Woken)
	require.Equal(t, []proto.GroupID{1}, b.Woken)
	p.notify(proto.SleepNotice{Group: 2, Sleeps: true})
	a, b = p.complete(late)
	require.Equal(t, []proto.GroupID{2}, a.Woken)
	require.Equal(t, []proto.GroupID{2}, b.Woken)
	require.True(t, p.a.Links().To("b").IsAbsent)
	require.Empty(t, p.b.Links().In)
}

func TestAnswersToStrangersAreBounded(t *testing.T) {
	p := newSleepingPair(t)
	for range 50 {
		link := p.b.Receive(p.now, "stranger", proto.Pulse{}).Link
		for group := range proto.GroupID(proto.MaxNotices) {
			p.b.Send(proto.RoutedNotice{Peer: "stranger", Link: link, Group: group})
		}
	}
	p.tick()
	require.Len(t, p.b.Links().In, 1+noticesPerGroup)
	require.True(t, p.b.HasFollowersOn("a", p.link), "an older link stays")
}
