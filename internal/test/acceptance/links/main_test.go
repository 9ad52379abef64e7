// Package links_test tests clusters on the TCP transport, over links that are thin or long, up to the limits of the manual.
package links_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

const electionTimeout = fixture.ElectionTimeout

func TestMain(m *testing.M) { fixture.Main(m) }

func TestHosted(t *testing.T) {
	fixture.RunHosted(t, TestLeaderThatIsCutOffStopsSoon, TestSlowCommandThroughAFollower)
}

// link is a cell of the grid.
type link struct {
	testenv.Wire
	hasTLS    bool
	isWrapped bool // the node then learns nothing of the progress of bytes, as with a transport of the application
}

func (l link) String() string {
	return fmt.Sprintf("%dKiBps,rtt=%v,buffer=%dKiB,queue=%dKiB,tls=%t,wrapped=%t", l.Rate>>10, 2*l.Delay, l.Buffer>>10, l.Queue>>10, l.hasTLS, l.isWrapped)
}

const (
	thinnest = 20 << 10
	longest  = 115 * time.Millisecond // each way; the bytes of a heartbeat take the rest of the limit
	proxy    = 8 << 20                // a buffer
)

// grid returns the links to test. The default run has the corners.
func grid() (all []link) {
	corners := []link{
		{Wire: testenv.Wire{Rate: thinnest, Delay: longest, Buffer: proxy}, hasTLS: true},
		{Wire: testenv.Wire{Rate: 1 << 20, Buffer: proxy}, isWrapped: true},
	}
	for _, rate := range []int{thinnest, 60 << 10, 128 << 10, 1 << 20} {
		for _, delay := range []time.Duration{time.Millisecond, 50 * time.Millisecond, longest} {
			for _, buffer := range []int{0, proxy} {
				w := testenv.Wire{Rate: rate, Delay: delay, Buffer: buffer}
				all = append(all, link{Wire: w}, link{Wire: w, hasTLS: true})
			}
		}
		all = append(all, link{Wire: testenv.Wire{Rate: rate, Delay: 50 * time.Millisecond, Buffer: proxy, Queue: rate / 8}},
			link{Wire: testenv.Wire{Rate: rate, Delay: 50 * time.Millisecond, Buffer: proxy}, isWrapped: true})
	}
	return testenv.Size(corners, all)
}

// site is a cluster of three on wires.
type site struct {
	*fixture.Cluster
	network *testenv.PipeNetwork
	link    link
}

type wrapper struct{ *raft.TCPTransport }

// newSite returns a cluster that does not run yet. The link is that between c and the others, or with everywhere between all.
func newSite(t *testing.T, l link, everywhere bool, options fixture.Options) *site {
	if everywhere && fixture.IsHosted() && l.Rate == thinnest { // see "Thin links" in the manual
		l.Delay = min(l.Delay, 50*time.Millisecond)
	}
	s := &site{network: testenv.NewWiredNetwork(t), link: l}
	options.Connect = func(config raft.Config) raft.Transport {
		var security []raft.TCPOption
		if l.hasTLS {
			security = append(security, raft.WithKey(bytes.Repeat([]byte{'k'}, 32)))
		}
		transport := fixture.OverPipes(s.network, config.Address, config.Peers, security...)
		if l.isWrapped {
			return wrapper{transport}
		}
		return transport
	}
	s.Cluster = fixture.NewCluster(t, 3, options)
	s.setWires("a", "c", l.Wire)
	s.setWires("b", "c", l.Wire)
	if everywhere {
		s.setWires("a", "b", l.Wire)
	}
	return s
}

func (s *site) setWires(a, b raft.NodeID, w testenv.Wire) {
	s.network.SetWires(fixture.AddressOf(a), fixture.AddressOf(b), w)
}

// timeFor returns how long a task may take that has to move some bytes over the link. Heartbeats and probes take their share.
func (s *site) timeFor(bytes int) time.Duration {
	factor := 2
	if s.link.isWrapped {
		factor = 4
	}
	return 20*electionTimeout + time.Duration(factor*bytes)*time.Second/time.Duration(s.link.Rate)
}

// startAll starts a cluster, and returns its leader.
func (s *site) startAll() raft.NodeID {
	s.Start(s.IDs...)
	s.Eventually(s.timeFor(100<<10), "a leader", func() bool { return s.Status("a").Leader != "" && s.Status("a").AppliedIndex > 1 })
	time.Sleep(2 * fixture.ConvergeTime) // the first probes find out how thin the links are
	return s.Leader()
}

// requireLeaderStays fails the test if there is an election before it ends.
func (s *site) requireLeaderStays(leader raft.NodeID) {
	term := s.Status(leader).Term
	s.T.Cleanup(func() { require.Equal(s.T, term, s.Status(leader).Term, "the term") })
}

// onEachLink runs a test in a bubble for each cell of the grid.
func onEachLink(t *testing.T, test func(*testing.T, link)) {
	for _, l := range grid() {
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, l) })
		})
	}
}
