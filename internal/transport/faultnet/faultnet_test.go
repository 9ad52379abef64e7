package faultnet

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// recorder records the fate of packets.
type recorder struct {
	start   time.Time
	arrived []string
	lost    []string
}

type recordedPacket struct {
	*recorder
	text string
}

func (n recordedPacket) Arrive() {
	n.arrived = append(n.arrived, n.text+" after "+time.Since(n.start).String())
}
func (n recordedPacket) Lose(cut bool) {
	n.lost = append(n.lost, n.text+map[bool]string{true: " by a cut"}[cut])
}

func (l *recorder) send(n *Network, from, to, text string, size int) {
	n.Lock()
	defer n.Unlock()
	n.Depart(&Packet{Link: n.Link(from, to), Message: text, Size: size, Owner: recordedPacket{l, text}}, Verdict{})
}

func TestBandwidthLimitsOnlyPacketsWithASize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, l := new(Network), &recorder{start: time.Now()}
		n.Set("bandwidth", "", "b", func(f *Faults) { f.Bandwidth = 1000 })
		l.send(n, "a", "b", "first", 1000)
		l.send(n, "a", "b", "second", 500)
		l.send(n, "a", "b", "control", 0)
		l.send(n, "b", "a", "back", 9000)
		synctest.Sleep(time.Minute)
		require.Equal(t, []string{"control after 0s", "back after 0s", "first after 1s", "second after 1.5s"}, l.arrived)
	})
}

func TestPartitionMayHaveABridge(t *testing.T) {
	n, l := new(Network), new(recorder)
	n.Partition([]string{"a", "b"}, []string{"b", "c"})
	for _, to := range []string{"b", "c"} {
		l.send(n, "a", to, to, 0)
	}
	require.Equal(t, []string{"c by a cut"}, l.lost)
	n.Heal()
	l.send(n, "a", "c", "later", 0)
	require.Len(t, l.arrived, 2)
}

func TestHeldPacketsWaitInOrder(t *testing.T) {
	n, l := new(Network), new(recorder)
	n.Set("hold", "a", "", func(f *Faults) { f.Hold = true })
	for _, text := range []string{"1", "2", "3", "4"} {
		l.send(n, "a", "b", text, 0)
	}
	require.Equal(t, []any{"1", "2", "3", "4"}, n.Held("", "b"))
	require.True(t, n.DropNext("a", "b"))
	require.True(t, n.DeliverNext("a", ""))
	require.False(t, n.DeliverNext("b", ""))
	require.Equal(t, []string{"1"}, l.lost)
	require.Len(t, l.arrived, 1)
	n.Release("", "")
	require.Len(t, l.arrived, 3)
	require.Empty(t, n.Held("", ""))
}

// The losses on a link depend only on the seed and on the traffic of that link.
func TestLossesDependOnlyOnSeedAndLink(t *testing.T) {
	lostOf := func(seed uint64, others int) []string {
		n, l := new(Network), new(recorder)
		n.Seed(seed)
		n.Set("drop", "", "", func(f *Faults) { f.Drop = 0.5 })
		for i := range 100 {
			for range others {
				new(recorder).send(n, "c", "b", "other", 0)
			}
			l.send(n, "a", "b", string(rune('a'+i)), 0)
		}
		return l.lost
	}
	want := lostOf(7, 0)
	require.InDelta(t, 50, len(want), 25)
	require.Equal(t, want, lostOf(7, 3))
	require.False(t, slices.Equal(want, lostOf(8, 0)))
}
