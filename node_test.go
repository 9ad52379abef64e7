package raft

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"net"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// What whole nodes keep of reads and show to readers, seen from inside. What reads promise to
// their callers is tested in internal/acceptance.

// readers are three nodes on a network in memory.
type readers struct {
	t       *testing.T
	network *MemoryNetwork
	nodes   map[NodeID]*Node
	sending func(from NodeID, m *AppendEntries)
}

const readersTimeout = 500 * time.Millisecond // for elections, by default

// startReaders starts nodes that end with the test.
func startReaders(t *testing.T, configure func(*readers, *Config)) *readers {
	c := &readers{t, NewMemoryNetwork(), map[NodeID]*Node{}, func(NodeID, *AppendEntries) {}}
	peers := map[NodeID]string{"a": "a", "b": "b", "c": "c"}
	for id := range peers {
		config := NewConfig(id, peers[id], peers)
		config.Storage = NewMemoryStorage()
		configure(c, &config)
		node, err := NewNode(config, noMachine{}, watchedTransport{c.network.Transport(id), func(m *AppendEntries) { c.sending(id, m) }})
		require.NoError(t, err)
		c.nodes[id] = node
	}
	for _, n := range c.nodes {
		ended := make(chan error, 1)
		go func() { ended <- n.Run(context.Background()) }()
		t.Cleanup(func() {
			require.NoError(t, n.Stop(context.Background()))
			require.NoError(t, <-ended)
		})
	}
	return c
}

// leader waits until the others follow one node, which has applied all that it has.
func (c *readers) leader() (leader *Node, followers []*Node) {
	c.t.Helper()
	for range 1000 {
		time.Sleep(10 * time.Millisecond)
		leader, followers = nil, nil
		for _, n := range c.nodes {
			s := n.Status()
			if at := c.nodes[s.Leader]; at == n && s.AppliedIndex == s.LastIndex {
				leader = n
			} else if at != nil && at.Status().Term == s.Term {
				followers = append(followers, n)
			}
		}
		if leader != nil && len(followers) == len(c.nodes)-1 {
			return leader, followers
		}
	}
	require.FailNow(c.t, "nobody leads all")
	return nil, nil
}

// waitingReads returns how many reads wait on a node that runs: so many fewer than there is
// room for are taken.
func waitingReads(n *Node) int {
	refused, last := 0, make(chan struct{})
	waits := make([]*readWait, maxReads+1)
	for i := range waits {
		waits[i] = &readWait{options: ReadOptions{Level: ReadLocal, MinIndex: 1 << 60}, done: func(_ Index, err error) {
			if errors.Is(err, ErrOverloaded) {
				refused++
			}
			if i == maxReads {
				close(last)
			}
		}}
		n.replica.inbox.post(waits[i])
	}
	<-last
	for _, w := range waits {
		n.replica.inbox.post(readCancelled{w})
	}
	return refused - 1 // there is no room for the last one in any case
}

// R7: a node forgets readers that share a round once all of them have left.
func TestR7ReadersWhoLeaveAreForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startReaders(t, func(*readers, *Config) {})
		leader, followers := c.leader()
		for _, n := range []*Node{leader, followers[0]} {
			c.network.Intercept(func(_, _ NodeID, message any) Verdict {
				switch message.(type) {
				case *Heartbeat, *ForwardRequest:
					return Verdict{Drop: true}
				default:
					return Verdict{}
				}
			})
			ctx, cancel := context.WithCancel(t.Context())
			ends := make(chan error, 5)
			for range cap(ends) {
				go func() {
					_, err := n.ReadIndex(ctx)
					ends <- err
				}()
				synctest.Wait()
			}
			require.Equal(t, 1, waitingReads(n), "the first one: the others gather")
			time.Sleep(5 * time.Millisecond) // after which those who wait are told
			cancel()
			synctest.Wait()
			require.Len(t, ends, cap(ends))
			for range cap(ends) {
				require.ErrorIs(t, <-ends, context.Canceled)
			}
			require.Zero(t, waitingReads(n))
			c.network.Intercept(nil)
		}
	})
}

var manyReads = flag.Int("reads", 20_000, "how many reads TestR7NothingIsLeftOfReads makes; half of them while nobody can confirm them")

// R7: nothing is left of reads, neither of those that were answered nor of those that nobody
// could confirm, whose callers have left or were told.
func TestR7NothingIsLeftOfReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startReaders(t, func(*readers, *Config) {})
		for range 16 {
			leader, _ := c.leader()
			_, err := leader.Propose(t.Context(), []byte(strings.Repeat("state ", 20_000))) // beside which the entries of new leaders are small
			require.NoError(t, err)
		}
		const batch = 1000
		var failed atomic.Int64
		read := func(ctx context.Context) {
			var all sync.WaitGroup
			for i := range batch {
				all.Go(func() {
					if _, err := c.nodes[NodeID('a'+rune(i%3))].ReadIndex(ctx); err != nil {
						failed.Add(1)
					}
				})
			}
			all.Wait()
		}
		// turn makes a batch of reads that are answered, and one that is not. Every other time its
		// callers leave before the leader knows that it is alone.
		turn := func(i int) {
			c.leader()
			failed.Store(0)
			read(t.Context())
			require.Zero(t, failed.Load())
			c.network.Partition([]NodeID{"a"}, []NodeID{"b"}, []NodeID{"c"})
			timeout := []time.Duration{readersTimeout / 4, 10 * readersTimeout}[i%2]
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			read(ctx)
			require.EqualValues(t, batch, failed.Load())
			c.network.Heal()
		}
		heap := func() uint64 {
			var stats runtime.MemStats
			for range 3 {
				runtime.GC()
			}
			runtime.ReadMemStats(&stats)
			return stats.HeapAlloc
		}
		for i := range 4 {
			turn(i)
		}
		c.leader()
		before := heap()
		for i := range *manyReads / (2 * batch) {
			turn(i)
		}
		c.leader()
		synctest.Wait()
		after := heap()
		t.Logf("the heap has %d KiB before and %d KiB after %d reads", before>>10, after>>10, *manyReads)
		require.LessOrEqual(t, after, before+before/10)
		for id, n := range c.nodes {
			require.Zero(t, waitingReads(n), "%s", id)
		}
	})
}

// T3: a lease ends with the configuration under which it was given. Readers see that before any other
// member has the entry.
func TestT3LeaseEndsBeforeAnybodyIsTold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		showsLease := func(n *Node) bool {
			_, shown := n.replica.lease.read(ReadOptions{})
			return shown
		}
		var shown []bool // at the leader, when such an entry leaves
		c := startReaders(t, func(c *readers, config *Config) {
			config.LeaseReads = true
			c.sending = func(id NodeID, m *AppendEntries) {
				for entry := range m.Entries.All() {
					if entry.Kind == EntryConfiguration {
						shown = append(shown, showsLease(c.nodes[id]))
					}
				}
			}
		})
		leader, _ := c.leader()
		time.Sleep(200 * time.Millisecond) // a round of heartbeats after its first commit
		require.True(t, showsLease(leader))
		synctest.Wait()
		shown = nil
		member := leader.Status().Members[0]
		member.Priority++
		_, err := leader.ChangeMembers(t.Context(), 0, MemberChange{Kind: ChangeUpdate, Member: member})
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, []bool{false, false}, shown)
	})
}

// watchedTransport calls a function before entries leave.
type watchedTransport struct {
	Transport
	sending func(*AppendEntries)
}

func (w watchedTransport) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	return watchedStream{w.Transport.(AppendStreamer).OpenAppendStream(peer, onResponse, onClosed), w.sending}
}

type watchedStream struct {
	AppendStream
	sending func(*AppendEntries)
}

func (w watchedStream) Send(m *AppendEntries) bool {
	w.sending(m)
	return w.AppendStream.Send(m)
}

// LS2: what readers see of a lease ends by their own clock, whatever the loop does.
func TestLS2LeaseViewEndsByTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := leaseView{clock: newLoop(nil)}
		requireRead := func(answered bool, o ReadOptions) {
			t.Helper()
			index, ok := v.read(o)
			require.Equal(t, answered, ok)
			if ok {
				require.Equal(t, Index(7), index)
			}
		}
		requireRead(false, ReadOptions{})
		v.show(100*time.Millisecond, 7)
		requireRead(true, ReadOptions{MinIndex: 7})
		requireRead(false, ReadOptions{MinIndex: 8})
		requireRead(false, ReadOptions{Level: ReadConfirmed})
		time.Sleep(100*time.Millisecond - 1)
		requireRead(true, ReadOptions{})
		time.Sleep(time.Nanosecond)
		requireRead(false, ReadOptions{})
		v.show(200*time.Millisecond, 7)
		requireRead(true, ReadOptions{})
		v.show(0, 7)
		requireRead(false, ReadOptions{})
	})
}

// R6: readers see no lease while something is committed and not applied: it is the loop
// that waits for the state machine.
func TestR6LeaseViewWaitsForTheStateMachine(t *testing.T) {
	r := leasing(t)
	r.quietRound("b", "a", r.core("b").round, wait)
	d := r.node("b").driver
	require.Greater(t, d.leaseEnd(), r.now)
	d.applied--
	require.Zero(t, d.leaseEnd())
}

// A read costs nothing but its part of a round: of no goroutine, no memory, and with a
// lease not even the loop, which does not turn here.
func TestReadsAllocateLittle(t *testing.T) {
	l := newStoppedLoop(t, unwrapped)
	n := l.node
	n.replica.lease.show(time.Hour, 7)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		index, err := n.ReadIndex(t.Context())
		require.NoError(t, err)
		require.Equal(t, Index(7), index)
	}), "with a lease")

	round := func(reads int) float64 {
		r := settledLeader(t)
		d := r.node("b").driver
		d.verify = false
		term, incarnation := r.core("b").currentTerm, r.nodes["a"].incarnation
		ended := 0
		var events []driverEvent
		for range reads {
			events = append(events, &readWait{done: func(Index, error) { ended++ }})
		}
		return testing.AllocsPerRun(100, func() {
			ended = 0
			d.advance(r.now, events, nil)
			w := d.advance(r.now, []driverEvent{heartbeatAnswered("a", term, &HeartbeatResponse{Term: term, Round: d.core.round, Incarnation: incarnation}, nil)}, nil)
			for _, o := range w.outcomes {
				o.done(o.index, o.err)
			}
			require.Equal(t, reads, ended)
		})
	}
	require.InDelta(t, round(1), round(256), 3, "those who share a round")

	q := newInbox(1<<20, 1<<20, new(manualEnv))
	var events []driverEvent
	require.LessOrEqual(t, testing.AllocsPerRun(100, func() {
		for range 256 {
			_, _, err := q.joinRead(ReadLinearizable)
			require.NoError(t, err)
		}
		events = q.dequeue(events, 0, true).events
	}), 4.0, "a group of readers, however many, on the way to the loop")
	l.shutDown(nil)
}

func TestAddressesThatNameNoHost(t *testing.T) {
	tcp := NewTCPTransport(nil, 0)
	defer tcp.Close()
	dialer := NewTCPTransport(nil, 0, WithDialer(func(context.Context, string) (net.Conn, error) { return nil, errors.New("no route") }))
	defer dialer.Close()
	for _, test := range []struct {
		address, other string
		ok             bool
	}{
		{":7000", ":7001", true},
		{":7000", "127.0.0.1:7001", true},
		{"0.0.0.0:7000", "localhost:7001", true},
		{"[::]:7000", "[::1]:7001", true},
		{"db1:7000", "db2:7000", true},
		{":7000", "db2:7000", false},
		{"0.0.0.0:7000", "192.0.2.1:7000", false},
		{"[::]:7000", "[2001:db8::1]:7000", false},
		{"[::ffff:0.0.0.0]:7000", "db2:7000", false},
		{"db1:7000", ":7000", false},
	} {
		peers := map[NodeID]string{"a": test.address, "b": test.other}
		for _, transport := range []*TCPTransport{tcp, dialer} {
			_, err := NewNode(Config{ID: "a", Address: test.address, Peers: peers}, noMachine{}, transport)
			if test.ok || transport == dialer {
				require.NoError(t, err, test)
			} else {
				require.ErrorIs(t, err, ErrConfig, test)
				require.ErrorContains(t, err, "names no host")
			}
		}
	}
}

func TestAddressesThatNobodyCanDial(t *testing.T) {
	t.Parallel()
	tcp := NewTCPTransport(nil, 0)
	defer tcp.Close()
	n, _, _ := startAt(t, "db1:7000", map[NodeID]string{"a": "db1:7000"})
	eventually(t, func() bool { return n.Status().Role == Leader }, "a leader")
	for _, address := range []string{
		"db2", "db2:", "http://db2:7000", "http://db2", "db2:7000/", "db2:7000 ", "db2:70000", "db2:-1", "db2:0", "2001:db8::1", "[2001:db8::1]",
		" h:7000", "a b:7000", "//h:7000", "user@h:7000", "h/x:7000", "b=h:7000", "h1,h2:7000", "*:7000", "a..b:7000", "10.0.0.256:7000", "10.0.0.1.2:7000", "[2001:db8:::1]:7000",
	} {
		_, err := NewNode(Config{ID: "a", Address: "db1:7000", Peers: map[NodeID]string{"a": "db1:7000", "b": address}}, noMachine{}, tcp)
		require.ErrorIs(t, err, ErrConfig, address)
		require.ErrorContains(t, err, "nobody can dial", address)
		require.ErrorIs(t, n.AddVoter(t.Context(), Member{ID: "b", Address: address}), ErrInvalidChange, address)
	}
	for _, address := range []string{"db2:7000", "db2:https", "[2001:db8::1]:7000", "[fe80::1%eth0]:7000", "db_2:7000", "db-2.example.:7000", "127.1:7000", "1.2.3.4.example:7000", "123456789012:7000", "bücher:7000"} {
		_, err := NewNode(Config{ID: "a", Address: "db1:7000", Peers: map[NodeID]string{"a": "db1:7000", "b": address}}, noMachine{}, tcp)
		require.NoError(t, err, address)
	}
}

// startAt runs a node that listens on loopback, whatever its address says, and that reaches nobody.
func startAt(t *testing.T, address string, peers map[NodeID]string) (n *Node, listening string, logs *observer.ObservedLogs) {
	listener := listen(t)
	nobody := func(o *tcpOptions) {
		o.Dial = func(context.Context, string) (net.Conn, error) { return nil, errors.New("no route") }
	}
	tcp := NewTCPTransport(peers, 0, WithListener(listener), nobody)
	core, logs := observer.New(zap.WarnLevel)
	n, err := NewNode(Config{ID: "a", Address: address, Peers: peers, Join: peers == nil, Storage: NewMemoryStorage(), Logger: zap.New(core)}, noMachine{}, tcp)
	require.NoError(t, err)
	go n.Run(context.Background())
	t.Cleanup(func() { n.Stop(context.Background()) })
	return n, listener.Addr().String(), logs
}

// The host name of a machine often leads to its loopback address, by /etc/hosts.
func TestNodeThatListensWhereNotEveryPeerLooks(t *testing.T) {
	for name, test := range map[string]struct {
		address, other string
		because        string
	}{
		"a host name that is loopback":  {"db1:7000", "db2:7000", `its address "db1:7000" leads to this machine alone, and another member is at "db2:7000"`},
		"no host":                       {":7000", ":7001", `its address ":7000" names no host`},
		"all members share the machine": {"db1:7000", "localhost:7001", ""},
	} {
		t.Run(name, func(t *testing.T) {
			n, listening, logs := startAt(t, test.address, map[NodeID]string{"a": test.address, "b": test.other})
			eventually(t, func() bool { return n.Status().Term > 0 }, "the start")
			require.NoError(t, n.Stop(t.Context()))
			lines := logs.FilterMessage("listen where not every peer looks").All()
			if test.because == "" {
				require.Empty(t, lines)
				return
			}
			require.Len(t, lines, 1)
			require.Equal(t, listening, lines[0].ContextMap()["address"])
			require.Contains(t, lines[0].ContextMap()["because"], test.because)
		})
	}
}

// Who waits to be added knows no other member, and nobody reaches it who could tell.
func TestNewcomerThatListensWhereNobodyLooks(t *testing.T) {
	n, listening, logs := startAt(t, "db1:7000", nil)
	eventually(t, func() bool { return strings.Contains(n.Status().Reason, "it waits until a leader adds it") }, "the start")
	require.NoError(t, n.Stop(t.Context()))
	lines := logs.FilterMessage("listen where not every peer looks").All()
	require.Len(t, lines, 1)
	require.Equal(t, listening, lines[0].ContextMap()["address"])
}

func TestNodeIsAloneOnItsMachineOnceOthersCome(t *testing.T) {
	t.Parallel()
	n, listening, logs := startAt(t, "localhost:7000", map[NodeID]string{"a": "localhost:7000"})
	eventually(t, func() bool { return n.Status().Role == Leader }, "a leader")
	require.Empty(t, logs.All())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go n.AddVoter(ctx, Member{ID: "b", Address: "db2:7000"})
	doubts := func() *observer.ObservedLogs { return logs.FilterMessage("listen where not every peer looks") }
	eventually(t, func() bool { return doubts().Len() > 0 }, "a warning")
	require.Equal(t, listening, doubts().All()[0].ContextMap()["address"])
}

// A leader dials its followers, so such a cluster works until another member needs to call the founder.
func TestFounderThatNobodyCanDialWarnsOnceOthersCome(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"127.0.0.1:0", ":0", "*:7000"} {
		n, listening, logs := startAt(t, address, map[NodeID]string{"a": address})
		eventually(t, func() bool { return n.Status().Role == Leader }, "a leader")
		logs.TakeAll()
		go n.AddVoter(t.Context(), Member{ID: "b", Address: "127.0.0.1:7001"})
		doubts := func() *observer.ObservedLogs { return logs.FilterMessage("listen where not every peer looks") }
		eventually(t, func() bool { return doubts().Len() > 0 }, "a warning")
		require.Equal(t, listening, doubts().All()[0].ContextMap()["address"])
		require.Contains(t, doubts().All()[0].ContextMap()["because"], "other members cannot dial")
	}
}

func TestMemberWithoutAHostBesideOthers(t *testing.T) {
	t.Parallel()
	n, _, _ := startAt(t, "db1:7000", map[NodeID]string{"a": "db1:7000"})
	eventually(t, func() bool { return n.Status().Role == Leader }, "a leader")
	require.ErrorIs(t, n.AddVoter(t.Context(), Member{ID: "b", Address: ":7000"}), ErrInvalidChange)

	n, _, _ = startAt(t, "localhost:7000", map[NodeID]string{"a": "localhost:7000"})
	eventually(t, func() bool { return n.Status().Role == Leader }, "a leader")
	_, err := n.ChangeMembers(t.Context(), 0,
		MemberChange{Kind: ChangeAdd, Member: Member{ID: "b", Address: ":7001", Role: Voter}},
		MemberChange{Kind: ChangeAdd, Member: Member{ID: "c", Address: "db3:7000", Role: Voter}})
	require.ErrorIs(t, err, ErrInvalidChange)
	require.ErrorContains(t, err, "names no host", "both come at once")
}

func TestShortageOfDescriptorsIsNoHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		storage, err := openDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10})
		require.NoError(t, err)
		defer storage.Close()
		core, logs := observer.New(zap.InfoLevel)
		config := Config{ID: "a", Address: "a", Peers: map[NodeID]string{"a": "a"}, Storage: storage, Logger: zap.New(core)}
		n, err := NewNode(config, noMachine{}, NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		require.NoError(t, n.Start(t.Context()))
		defer n.Stop(t.Context())
		defer disk.Inject(nil)
		time.Sleep(time.Minute)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate {
				return syscall.EMFILE
			}
			return nil
		})
		for range 3 {
			require.Empty(t, n.Status().Reason, "no write waits yet")
			n.ProposeAsync(make([]byte, 50<<10), nil)
			time.Sleep(time.Minute)
		}
		require.Contains(t, n.Status().Reason, syscall.EMFILE.Error())
		require.NotContains(t, n.Status().Reason, "has not answered")
		require.NotEmpty(t, logs.FilterMessage("step down").FilterFieldKey("disk").All())
		disk.Inject(nil)
		time.Sleep(time.Minute)
		require.Empty(t, n.Status().Reason)
	})
}

// docs/configuration.md states the defaults that a node gets.
func TestDefaultsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("docs/configuration.md")
	require.NoError(t, err)
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| ([^|]*) \\|").FindAllStringSubmatch(string(page), -1) {
		if _, ok := documented[row[1]]; !ok { // further down are other tables
			documented[row[1]] = row[2]
		}
	}
	config := Config{}.withDefaults()
	units := map[string]float64{
		"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "ms": float64(time.Millisecond), "election timeouts": float64(config.ElectionTimeout),
	}
	for i, fields := 0, reflect.ValueOf(config); i < fields.NumField(); i++ {
		field, value := fields.Type().Field(i), fields.Field(i)
		if !value.CanInt() && !value.CanFloat() {
			continue
		}
		number, unit, _ := strings.Cut(documented[field.Name], " ")
		require.Contains(t, units, unit, field.Name)
		n, err := strconv.ParseFloat(strings.ReplaceAll(number, ",", ""), 64)
		require.NoError(t, err, field.Name)
		require.Equal(t, value.Convert(reflect.TypeFor[float64]()).Float(), n*units[unit], field.Name)
	}
}

func TestStatusReadsItsOwnJSON(t *testing.T) {
	for role := Follower; role <= Leader; role++ {
		status := Status{
			ID: "a", Role: role, Term: 3, Leader: "b", LeaderAddress: "b:1", CommitIndex: 7, AppliedIndex: 6, LastIndex: 9, FirstIndex: 1, DurableIndex: 8,
			Members: []Member{{ID: "a", Address: "a:1", Role: Voter}}, Joint: true,
			Peers:  []PeerStatus{{ID: "b", Match: 5, Next: 10, Replicating: true, Inflight: 2, InflightBytes: 100, LastContact: time.Second, Trouble: "none"}},
			Reason: "because",
		}
		text, err := json.Marshal(status)
		require.NoError(t, err)
		var got Status
		require.NoError(t, json.Unmarshal(text, &got))
		require.Equal(t, status, got)
	}
	require.Error(t, new(Role).UnmarshalText([]byte("king")))
	require.Error(t, new(MemberRole).UnmarshalText([]byte("king")))
}

// A cluster is founded once there was a moment at which nobody knew one.
func TestFoundersSayItTwice(t *testing.T) {
	config := Config{ID: "a", Peers: map[NodeID]string{"a": "1", "b": "2", "c": "3"}}
	own := bootstrap(config.ID, config.Cluster, config.Peers, 0).HardState.Fingerprint
	for script, agree := range map[string]bool{
		"b1 c1":                false, // b may have voted since
		"b1 c1 b1":             false,
		"b1 c1 b1 c1":          true,
		"b1 c1 b2 c1":          false, // b has lost a disk that may have voted
		"b1 c1 b2 c1 b2":       true,
		"b1 c1 b- c1 b1":       false, // b did not answer, or knows a cluster
		"b1 c1 b- c1 b1 c1 b1": true,
	} {
		f := newFounders(config.ID, config.Cluster, config.Peers)
		for _, word := range strings.Fields(script) {
			said := joinAnswer{}
			if word[1] != '-' {
				said = joinAnswer{fingerprint: own, disk: uint64(word[1])}
			}
			require.NoError(t, f.hear(Contact{"a", 9}, NodeID(word[:1]), decodeJoinAnswer(said.marshal())))
		}
		require.Equal(t, agree, f.agree(), script)
	}
}

// Windows allows no colon in a file name.
func TestDefaultDataDirOfAnAddress(t *testing.T) {
	require.Equal(t, "db1@7000.raft", Config{ID: "db1:7000"}.withDefaults().DataDir)
	require.Equal(t, "db1_7000.raft", Config{ID: "db1_7000"}.withDefaults().DataDir, "no two ids share one")
}
