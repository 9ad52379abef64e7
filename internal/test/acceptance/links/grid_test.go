package links_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/fixture"
)

// A follower catches up in about the time that its link needs for the bytes, whatever their form.
func TestFollowerCatchesUp(t *testing.T) {
	const lacking = 1 << 20
	write := func(s *site, size int) {
		for range lacking / size {
			s.Propose("a", strings.Repeat("x", size))
		}
	}
	compact := func(s *site) {
		time.Sleep(fixture.ConvergeTime)
		s.ProposeMany("a", 0, 50)
	}
	short := fixture.Options{Configure: fixture.FrequentSnapshots}
	for name, form := range map[string]struct {
		options func() fixture.Options
		fill    func(*site)
	}{
		"entries":     {func() fixture.Options { return fixture.Options{Machine: fixture.Counters} }, func(s *site) { write(s, 4<<10) }},
		"one command": {func() fixture.Options { return fixture.Options{Machine: fixture.Counters} }, func(s *site) { write(s, lacking) }},
		"file":        {func() fixture.Options { return short }, func(s *site) { write(s, lacking); compact(s) }},
		"stream":      {func() fixture.Options { return fixture.Databases(short, lacking/fixture.PieceBytes) }, compact},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onEachLink(t, func(t *testing.T, l link) {
				s := newSite(t, l, false, form.options())
				s.StartWith("a", "b")
				form.fill(s)
				s.requireLeaderStays("a")
				last, began := s.Status("a").LastIndex, time.Now()
				s.Start("c")
				s.Eventually(s.timeFor(lacking), "c has caught up", func() bool { return s.Status("c").AppliedIndex >= last })
				carried := s.network.Carried(fixture.AddressOf("a"), fixture.AddressOf("c"))
				t.Log(time.Since(began), carried>>10, "KiB")
				require.Greater(t, carried, lacking)
			})
		})
	}
}

// With such links between all members, a large command passes through a follower and is appended once.
func TestClusterElectsAndWrites(t *testing.T) {
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onEachLink(t, func(t *testing.T, l link) {
				size := 512 << 10
				if l.isWrapped { // the limit of other transports
					size = min(size, l.Rate/10)
				}
				s := newSite(t, l, true, fixture.Options{Configure: fixture.Forwarding, Machine: fixture.Counters})
				s.Start(s.IDs...)
				s.Eventually(s.timeFor(100<<10), "a leader", func() bool { return s.Status("a").Leader != "" && s.Status("a").AppliedIndex > 1 })
				time.Sleep(2 * fixture.ConvergeTime) // the first probes find out how thin the links are
				leader := s.Leader()
				s.requireLeaderStays(leader)
				follower := s.Node(s.Others(leader)[0])
				ctx, cancel := context.WithCancel(t.Context()) // it has no deadline
				defer time.AfterFunc(s.timeFor(2*size), cancel).Stop()
				began := time.Now()
				small, err := call(follower, ctx, []byte("x"))
				require.NoError(t, err)
				_, err = call(follower, ctx, make([]byte, size))
				t.Log(time.Since(began))
				require.NoError(t, err)
				require.Equal(t, small.Index+1, s.Status(leader).LastIndex)
			})
		})
	}
}
