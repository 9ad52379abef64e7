package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A stream keeps its order, and loses only a suffix.
func TestStreamKeepsItsOrder(t *testing.T) {
	w := NewWorld(1)
	net := w.NewNetwork(2, Quality{Delay: time.Millisecond, Jitter: 10 * time.Millisecond})
	var got []int
	s := net.NewStream(0, 1, nil)
	for i := range 100 {
		s.Send(nil, func() { got = append(got, i) })
	}
	w.RunUntil(time.Minute, func() bool { return false })
	require.Len(t, got, 100)
	require.IsIncreasing(t, got)

	notified := 0
	s = net.NewStream(0, 1, func() { notified++ })
	net.Cut(0, 1)
	s.Send(nil, func() { t.Error("it went through a cut link") })
	net.Heal()
	s.Send(nil, func() { t.Error("it went over a broken stream") })
	w.RunUntil(2*time.Minute, func() bool { return false })
	require.LessOrEqual(t, notified, 1)
}

// A link that flaps when the network is healed is never cut again.
func TestNetworkStaysHealed(t *testing.T) {
	w := NewWorld(1)
	net := w.NewNetwork(2, Quality{})
	plan := Plan{{At: time.Second, For: time.Minute, Kind: Flap, Node: 0, Peer: 1}}
	w.Inject(plan, net, nil)
	cut := 0
	poll := func() bool {
		if net.IsCut(0, 1) || net.IsCut(1, 0) {
			cut++
		}
		return false
	}
	w.RunUntil(10*time.Second, poll)
	require.Positive(t, cut)
	net.Heal()
	cut = 0
	w.RunUntil(2*time.Minute, poll)
	require.Zero(t, cut)
}
