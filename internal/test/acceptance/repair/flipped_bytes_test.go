package repair_test

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

var flipsFor = flag.Duration("flips", 0, "how long TestFlippedBytesLoseNothing goes on after its first three rounds")

// TestFlippedBytesLoseNothing flips random bytes in the files of node c, and in some rounds of b too, while
// clients write and read. The three nodes use TCP and data directories. The full form is
//
//	go test -run FlippedBytes -v ./internal/test/acceptance -flips 10m -timeout 15m
//
// Each round waits until its flips are repaired or gone. Nodes compact only when the test asks, so an undetected
// flip stays and fails the test.
//
// Scenario D30.
func TestFlippedBytesLoseNothing(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	testenv.FullOnly(t, "keeps a cluster under load for seconds of real time", "flips")
	t.Parallel()
	c := startFlipping(t)
	c.round(flipRound{leads: true})
	c.round(flipRound{stopped: true})
	c.round(flipRound{two: true})
	for end := time.Now().Add(*flipsFor); time.Now().Before(end); {
		oneIn := func(n int) bool { return rand.IntN(n) == 0 }
		c.round(flipRound{leads: oneIn(3), stopped: oneIn(2), two: oneIn(5), anywhere: oneIn(3), compacts: oneIn(5), restarts: oneIn(5)})
	}
	c.endClients()
	c.await("equal states with all that was acknowledged", func() bool {
		want := c.Member("a").Machine.state()
		for client := range c.acknowledged {
			if want.Last[client] < c.acknowledged[client].Load() {
				return false
			}
		}
		return c.Member("b").Machine.state() == want && c.Member("c").Machine.state() == want
	})
	t.Logf("%d commands acknowledged, %d reads checked", c.writes.Load(), c.reads.Load())
	for _, what := range slices.Sorted(maps.Keys(c.counts)) {
		t.Logf("%5d %s", c.counts[what], what)
	}
}

// flipRound says what happens in a round.
type flipRound struct {
	leads    bool // c is asked to lead first
	stopped  bool // c does not run while its byte is flipped
	anywhere bool // if it is stopped, the byte may be one that it does not need
	two      bool // b gets a flip too
	compacts bool // a snapshot races with scrubbing
	restarts bool // c is stopped at some moment of its repair
}

const (
	flipClients = 4

	// flipTimeout is the election timeout. It is real time, so it must exceed the syncs of a handover and the pauses of
	// a busy machine, or no leader lasts for a repair.
	flipTimeout = 500 * time.Millisecond
	// flipTick sets the pace of heartbeats, scrubbing, comparisons and polling.
	flipTick = 10 * time.Millisecond
)

// flipping is a cluster with clients.
type flipping struct {
	*fixture.Loopback[*sequences]
	counts map[string]int

	acknowledged  [flipClients]atomic.Uint64
	writes, reads atomic.Int64
	endClients    func()
}

func startFlipping(t *testing.T) *flipping {
	c := &flipping{counts: map[string]int{}}
	c.Loopback = fixture.StartLoopback(t, time.Second, func(config *raft.Config) *sequences {
		config.SegmentBytes, config.TrailingEntries = 64<<10, 200
		config.HeartbeatInterval, config.ElectionTimeout, config.DiskStallLimit = flipTick, flipTimeout, time.Minute
		config.Repair, config.ScrubInterval, config.ScrubRate, config.Admit = true, 5*flipTick/2, 64<<20, fixture.AdmitAll
		config.CompareInterval, config.StopOnDivergence = 10*flipTick, true
		config.ForwardProposals, config.LeaseReads = true, true
		return new(sequences)
	})
	for _, id := range c.IDs {
		t.Cleanup(func() { c.stop(id) })
	}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for client := range flipClients {
		clients.Go(func() { c.runClient(ctx, client) })
	}
	c.endClients = func() { cancel(); clients.Wait() }
	t.Cleanup(c.endClients)
	c.awaitHealth()
	return c
}

func (c *flipping) path(id raft.NodeID, name string) string {
	return filepath.Join(c.Dir, string(id), name)
}

func (c *flipping) files(id raft.NodeID, pattern string) []string {
	names, err := filepath.Glob(c.path(id, pattern))
	require.NoError(c.T, err)
	return names
}

// stop stops a node. Only damage may have ended it before.
func (c *flipping) stop(id raft.NodeID) {
	require.NoError(c.T, c.Member(id).Stop(context.Background()))
	if err := c.Member(id).Err(); err != nil {
		require.ErrorContains(c.T, err, "damaged")
		c.T.Logf("%s has ended: %v", id, err)
		c.counts["nodes ended, and were started again"]++
	}
}

// await polls until ok. It starts nodes again that have ended, because on a busy machine a leader
// may not agree in time.
func (c *flipping) await(what string, ok func() bool) {
	c.T.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(flipTick / 2) {
		isLate := time.Now().After(end)
		for _, id := range c.IDs {
			if isLate {
				s := c.Status(id)
				c.T.Logf("%+v, %+v", s, s.Scrub)
			} else if c.Member(id).Err() != nil {
				c.stop(id)
				c.Start(id)
			}
		}
		require.False(c.T, isLate, "timed out waiting for %s", what)
	}
}

// awaitHealth waits until all nodes are voters, apply new commands, and have found their files good.
func (c *flipping) awaitHealth() {
	since, next := time.Now(), c.acknowledged[0].Load()+3
	c.await("a healthy cluster", func() bool {
		return !slices.ContainsFunc(c.IDs, func(id raft.NodeID) bool {
			s := c.Status(id)
			isGood := s.Scrub != nil && s.Scrub.Ended.After(since) && (s.Scrub.Found == "" || strings.Contains(s.Scrub.Found, olderSnapshot))
			voters := slices.DeleteFunc(slices.Clone(s.Members), func(m raft.Member) bool { return m.Role != raft.Voter })
			return !isGood || len(voters) < 3 || s.Leader == "" || c.Member(id).Machine.state().Last[0] < next || len(c.files(id, "repair*")) > 0
		})
	})
}

// runClient is a client. It repeats each command until that is acknowledged, and reads it on any node.
func (c *flipping) runClient(ctx context.Context, client int) {
	for last := &c.acknowledged[client]; fixture.Sleep(ctx, 5*time.Millisecond) == nil; {
		attempt, cancel := context.WithTimeout(ctx, 2*flipTimeout)
		command := binary.BigEndian.AppendUint64([]byte{byte(client)}, last.Load()+1)
		_, err := c.Member(c.IDs[rand.IntN(3)]).Propose(attempt, append(command, strings.Repeat("x", rand.IntN(200))...))
		assert.NotErrorAs(c.T, err, new(*raft.ApplyError))
		if err == nil {
			last.Add(1)
			c.writes.Add(1)
		}
		reader := c.Member(c.IDs[rand.IntN(3)])
		if _, err := reader.ReadIndex(attempt); err == nil {
			assert.GreaterOrEqual(c.T, reader.Machine.state().Last[client], last.Load(), "a stale read")
			c.reads.Add(1)
		}
		cancel()
	}
}

func (c *flipping) round(r flipRound) {
	for _, id := range c.IDs {
		_, err := c.Member(id).TakeSnapshot(c.T.Context())
		require.NoError(c.T, err)
		if r.leads {
			_ = c.Member(id).TransferLeadership(c.T.Context(), "c") // only the leader can
		}
	}
	if r.stopped {
		c.stop("c")
	}
	flips := []flipped{c.flip("c", r.stopped, r.stopped && r.anywhere)}
	if r.two {
		flips = append(flips, c.flip("b", false, false))
		c.counts["rounds with flips on two nodes"]++
	}
	if r.stopped {
		c.Start("c")
	} else if r.compacts {
		_, _ = c.Member("c").TakeSnapshot(c.T.Context()) // the repair may be first
	}
	if r.restarts && !r.two { // two nodes that cannot start are a lost majority
		time.Sleep(rand.N(4 * flipTimeout))
		c.stop("c")
		c.Start("c")
		c.counts["restarts soon after a flip"]++
	}
	for _, f := range flips {
		c.await(fmt.Sprintf("the repair of %+v", f), func() bool { return !f.matters() || c.isGone(f) || c.reason(f.id) != "" })
	}
	c.awaitHealth()
	for _, f := range flips {
		c.counts[fmt.Sprintf("flips in %s, stopped %v: %s", f.place, f.stopped, c.classify(f))]++
		require.NoError(c.T, os.RemoveAll(c.path(f.id, "damaged")))
	}
	for _, id := range c.IDs {
		require.Empty(c.T, c.reason(id), "%s was repaired without a flip", id)
	}
}

// The places of flips.
const (
	durableLog     = "the durable log"
	newestSnapshot = "the newest snapshot"
	olderSnapshot  = "an older snapshot"
	unusedSpace    = "unused space"
)

// flipped is a byte that was changed.
type flipped struct {
	id          raft.NodeID
	name, place string
	offset      int
	stopped     bool
}

func (f flipped) matters() bool { return f.place == durableLog || f.place == newestSnapshot }

// flip changes a random byte of a random file.
func (c *flipping) flip(id raft.NodeID, stopped, anywhere bool) flipped {
	for {
		names := append(c.files(id, fixture.LogFiles), c.files(id, fixture.SnapshotFiles)...)
		f := flipped{id: id, name: names[rand.IntN(len(names))], stopped: stopped}
		file, err := os.OpenFile(f.name, os.O_RDWR, 0)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		require.NoError(c.T, err)
		content, err := io.ReadAll(file)
		require.NoError(c.T, err)
		switch f.offset = rand.IntN(len(content)); {
		case f.name == names[len(names)-1]:
			f.place = newestSnapshot
		case filepath.Ext(f.name) == ".snap":
			f.place = olderSnapshot
		case f.offset < testenv.DurableBytes(content):
			f.place = durableLog
		default:
			f.place = unusedSpace
		}
		isChosen := anywhere || f.matters() && !c.isGone(f)
		if isChosen {
			_, err = file.WriteAt([]byte{content[f.offset] ^ byte(1+rand.IntN(255))}, int64(f.offset))
		}
		require.NoError(c.T, errors.Join(err, file.Close()))
		if isChosen {
			return f
		}
	}
}

// isGone reports whether the file of a flip was removed, or is a snapshot that has a successor.
func (c *flipping) isGone(f flipped) bool {
	if f.place == durableLog {
		return !slices.Contains(c.files(f.id, fixture.LogFiles), f.name)
	}
	names := c.files(f.id, fixture.SnapshotFiles)
	return len(names) == 0 || names[len(names)-1] != f.name
}

// reason returns why a node has set its data aside in this round, if it has.
func (c *flipping) reason(id raft.NodeID) string {
	reason, _ := os.ReadFile(c.path(id, "damaged/REASON"))
	return string(reason)
}

// classify describes what happened to a flip, once the cluster is healthy.
func (c *flipping) classify(f flipped) string {
	switch reason := c.reason(f.id); {
	case reason != "":
		require.NotEqual(c.T, unusedSpace, f.place, "%+v: %s", f, reason)
		require.Contains(c.T, reason, filepath.Base(f.name), "%+v", f)
		return "found and repaired"
	case f.matters():
		require.True(c.T, c.isGone(f), "%+v", f)
		return "compaction was first"
	default:
		return "no repair needed"
	}
}

// sequences is a state machine that refuses a command if its client's previous command is missing.
type sequences struct {
	mu      sync.Mutex
	present sequencesState
}

type sequencesState struct {
	Last [flipClients]uint64
	Sum  uint32 // of all commands in their order, so one that a node applies twice shows
}

func (s *sequences) state() sequencesState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.present
}

func (s *sequences) Apply(command []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, number := &s.present.Last[command[0]], binary.BigEndian.Uint64(command[1:])
	if number > *last+1 {
		return nil, fmt.Errorf("command %d follows %d", number, *last)
	}
	*last, s.present.Sum = max(*last, number), crc32.Update(s.present.Sum, crc32.IEEETable, command)
	return nil, nil
}

func (s *sequences) Checksum() (uint64, error) { return uint64(s.state().Sum), nil }

func (s *sequences) Snapshot() ([]byte, error) {
	return binary.Append(nil, binary.BigEndian, s.state())
}

func (s *sequences) Restore(snapshot []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := binary.Decode(snapshot, binary.BigEndian, &s.present)
	return err
}
