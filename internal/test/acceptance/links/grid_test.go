package links_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// A follower catches up in about the time that its link needs for the bytes, whatever their form.
//
// Scenario N11.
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
				leader := s.startAll()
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

// A backup replaces the state of all members, and its bytes cost no leader its office.
func TestLiveRestore(t *testing.T) {
	t.Parallel()
	const size = 512 << 10
	onEachLink(t, func(t *testing.T, l link) {
		if l.isWrapped {
			t.Skip("its pieces exceed the limit of other transports")
		}
		s := newSite(t, l, true, fixture.Databases(fixture.Options{}, size/fixture.PieceBytes))
		leader := s.startAll()
		s.Propose(leader, "x")
		var backup bytes.Buffer
		_, err := s.Node(leader).Backup(t.Context(), &backup)
		require.NoError(t, err)
		s.Propose(leader, "y")
		ctx, cancel := context.WithTimeout(t.Context(), s.timeFor(size))
		defer cancel()
		_, err = s.Node(leader).Restore(ctx, &backup)
		require.NoError(t, err)
		for _, id := range s.IDs {
			s.Eventually(s.timeFor(size), "the restored state", func() bool { return s.Database(id).Count() == 1 })
		}
	})
}

// The patience with thin links does not keep a leader whose own links have become much worse than those of the others.
func TestLeaderWhoseLinksBecomeThinGivesWay(t *testing.T) {
	for _, rate := range testenv.Size([]int{8 << 10}, []int{2 << 10, 4 << 10, 8 << 10, thinnest, 60 << 10}) {
		for _, size := range testenv.Size([]int{8 << 10}, []int{1 << 10, 8 << 10, 256 << 10}) {
			t.Run(fmt.Sprint(rate>>10, "KiBps,", size>>10, "KiB"), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					fast := testenv.Wire{Rate: 100 << 20, Delay: 5 * time.Millisecond, Buffer: proxy}
					s := newSite(t, link{Wire: fast}, true, fixture.Options{Machine: fixture.Counters})
					s.startAll()
					s.MakeLeader("a")
					ctx, cancel := context.WithCancel(t.Context())
					var callers sync.WaitGroup
					defer callers.Wait()
					defer cancel()
					for range 64 {
						callers.Go(func() {
							for fixture.Sleep(ctx, fixture.Heartbeat) == nil {
								_, _ = s.Node("a").Propose(ctx, make([]byte, size))
							}
						})
					}
					fast.Rate = rate
					s.setWires("a", "b", fast)
					s.setWires("a", "c", fast)
					began := time.Now()
					s.Eventually(30*electionTimeout, "another leader", func() bool { return s.IsLeader("b") || s.IsLeader("c") })
					_, err := s.Node("b").Execute(fixture.TimeoutContext(t), nil)
					require.NoError(t, err)
					t.Log(time.Since(began))
				})
			})
		}
	}
}
