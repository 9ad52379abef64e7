// Package hosts_test tests what a Host adds to its nodes, through the public interface. The directory has nothing
// but tests. Those of internal/test/acceptance also run on hosted nodes.
//
// Most tests run a fleet in the virtual time of a bubble, on disks in memory. They run in parallel, unless they
// measure the process, change its working directory, or load the machine in real time.
package hosts_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) { fixture.Main(m) }

const (
	heartbeat       = fixture.Heartbeat
	electionTimeout = fixture.ElectionTimeout
	convergeTime    = 2 * fixture.ConvergeTime // many groups share a host
)

// fleet is a set of hosts, by default on a memory network. Its cleanup stops them.
type fleet struct {
	t        *testing.T
	network  *raft.MemoryNetwork
	ids      []raft.NodeID
	machines map[raft.NodeID]*machine
	options  options
}

// options override the defaults of a fleet.
type options struct {
	configure func(*raft.HostConfig)
	// open may replace or refuse the recorder of a replica.
	open    func(id raft.NodeID, group raft.GroupID, config *raft.Config, r *recorder) (raft.StateMachine, error)
	connect func(raft.Config) raft.Transport // instead of the memory network
}

// machine is a disk, and the host that runs on it.
type machine struct {
	address string // of its next host
	disk    *vfs.Memory
	host    *raft.Host // nil while none runs

	mu        sync.Mutex
	recorders map[raft.GroupID]*recorder
	opened    []opening
}

func newMachine(id raft.NodeID) *machine {
	return &machine{address: fixture.AddressOf(id), disk: vfs.NewMemory(), recorders: map[raft.GroupID]*recorder{}}
}

// opening is a call of HostConfig.Open.
type opening struct {
	group raft.GroupID
	isNew bool
}

// disk lets a host use a file system in memory.
type disk struct {
	raft.Storage
	fs vfs.FS
}

func (d disk) FileSystem() vfs.FS { return d.fs }

// inBubble runs a test with hosts a, b, c and so on, which have started.
func inBubble(t *testing.T, hosts int, o options, test func(*testing.T, *fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, hosts, o)
		f.start(f.ids...)
		test(t, f)
	})
}

func newFleet(t *testing.T, hosts int, o options) *fleet {
	f := &fleet{t: t, network: raft.NewMemoryNetwork(), machines: map[raft.NodeID]*machine{}, options: o}
	for i := range hosts {
		id := raft.NodeID('a' + rune(i))
		f.ids, f.machines[id] = append(f.ids, id), newMachine(id)
	}
	t.Cleanup(func() {
		for _, m := range f.machines {
			if m.host != nil {
				require.NoError(t, m.host.Stop(context.Background()))
			}
		}
	})
	return f
}

func peers(ids ...raft.NodeID) map[raft.NodeID]string {
	all := map[raft.NodeID]string{}
	for _, id := range ids {
		all[id] = fixture.AddressOf(id)
	}
	return all
}

// abc are the founders of most groups.
var abc = []raft.NodeID{"a", "b", "c"}

func admitAll(c *raft.HostConfig) { c.Admit = fixture.AdmitAll }

// build makes a host on the disk of a machine.
func (f *fleet) build(id raft.NodeID) *raft.Host {
	m := f.machines[id]
	config := raft.HostConfig{
		ID: id, Address: m.address, Cluster: "fleet", Storage: disk{fs: m.disk}, SegmentBytes: 64 << 10,
		HeartbeatInterval: heartbeat, ElectionTimeout: electionTimeout, Logger: zap.NewNop(),
	}
	config.Open = func(group raft.GroupID, isNew bool, config *raft.Config) (raft.StateMachine, error) {
		r := new(recorder)
		m.mu.Lock()
		m.recorders[group], m.opened = r, append(m.opened, opening{group, isNew})
		m.mu.Unlock()
		if f.options.open != nil {
			return f.options.open(id, group, config, r)
		}
		return r, nil
	}
	if f.options.configure != nil {
		f.options.configure(&config)
	}
	var transport raft.Transport
	if f.options.connect != nil {
		transport = f.options.connect(config.Config)
	} else {
		transport = f.network.Transport(id)
	}
	var err error
	m.host, err = raft.NewHost(config, transport)
	require.NoError(f.t, err)
	return m.host
}

func (f *fleet) start(ids ...raft.NodeID) {
	f.t.Helper()
	for _, id := range ids {
		require.NoError(f.t, f.build(id).Start(f.context()))
	}
}

func (f *fleet) stop(ids ...raft.NodeID) {
	f.t.Helper()
	for _, id := range ids {
		require.NoError(f.t, f.host(id).Stop(f.context()))
		require.NoError(f.t, f.host(id).Err())
		f.machines[id].host = nil
	}
}

// crash cuts the power of machines at one moment. Their disks lose all that was not synced.
func (f *fleet) crash(ids ...raft.NodeID) {
	f.t.Helper()
	for _, id := range ids {
		m := f.machines[id]
		m.disk.FailAfter(m.disk.Operations())
	}
	for _, id := range ids {
		m := f.machines[id]
		require.NoError(f.t, m.host.Stop(f.context()))
		m.host, m.disk = nil, m.disk.CrashClone(vfs.CrashLose, 0)
	}
}

// wipe starts a host again with an empty disk.
func (f *fleet) wipe(id raft.NodeID) {
	f.t.Helper()
	f.crash(id)
	f.machines[id].disk = vfs.NewMemory()
	f.start(id)
}

func (f *fleet) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	f.t.Cleanup(cancel)
	return ctx
}

func (f *fleet) host(id raft.NodeID) *raft.Host { return f.machines[id].host }

func (f *fleet) node(id raft.NodeID, group raft.GroupID) *raft.Node {
	f.t.Helper()
	n, ok := f.host(id).Node(group)
	require.True(f.t, ok, "%s has no node of group %d", id, group)
	return n
}

func (f *fleet) has(id raft.NodeID, group raft.GroupID) bool {
	_, ok := f.host(id).Node(group)
	return ok
}

func (f *fleet) create(id raft.NodeID, group raft.GroupID, founders ...raft.NodeID) *raft.Node {
	f.t.Helper()
	n, err := f.host(id).Create(f.context(), group, peers(founders...))
	require.NoError(f.t, err)
	return n
}

// found founds the groups 1 to n on a, b and c, and waits for their leaders.
func (f *fleet) found(n int) (groups []raft.GroupID) {
	f.t.Helper()
	for i := range n {
		groups = append(groups, raft.GroupID(i+1))
		f.createOnAll(groups[i], abc...)
	}
	for _, group := range groups {
		f.leader(group)
	}
	time.Sleep(heartbeat / 10) // the entries that name the disks come first
	for _, group := range groups {
		f.propose(group, "first")
		f.awaitEqual(group, abc...)
	}
	return groups
}

func (f *fleet) eventually(what string, holds func() bool) {
	f.t.Helper()
	for end := time.Now().Add(convergeTime); !holds(); time.Sleep(testenv.PollInterval) {
		require.True(f.t, time.Now().Before(end), "timed out waiting until %s", what)
	}
}

// leader waits until a replica leads a group.
func (f *fleet) leader(group raft.GroupID) (leader raft.NodeID) {
	f.t.Helper()
	f.eventually(fmt.Sprint("group ", group, " has a leader"), func() bool {
		leader = f.leaderNow(group)
		return leader != ""
	})
	return leader
}

// leaderNow returns the replica that leads the latest term of a group, if any does.
func (f *fleet) leaderNow(group raft.GroupID) (leader raft.NodeID) {
	var term raft.Term
	for _, id := range f.ids {
		if f.host(id) != nil && f.has(id, group) {
			if l := f.node(id, group).Leader(); l.IsSelf && l.Term > term {
				leader, term = id, l.Term
			}
		}
	}
	return leader
}

func (f *fleet) leading(group raft.GroupID) *raft.Node {
	f.t.Helper()
	return f.node(f.leader(group), group)
}

func (f *fleet) makeLeader(group raft.GroupID, id raft.NodeID) *raft.Node {
	f.t.Helper()
	require.NoError(f.t, f.leading(group).TransferLeadership(f.context(), id))
	require.Equal(f.t, id, f.leader(group))
	return f.node(id, group)
}

func (f *fleet) propose(group raft.GroupID, command string) {
	f.t.Helper()
	_, err := f.leading(group).Propose(f.context(), []byte(command))
	require.NoError(f.t, err)
}

func (f *fleet) recorder(id raft.NodeID, group raft.GroupID) *recorder {
	m := f.machines[id]
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.recorders[group]
}

func (f *fleet) opened(id raft.NodeID) []opening {
	m := f.machines[id]
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.opened)
}

// awaitEqual waits until replicas have stored and applied all that the leader has committed, and returns the commands.
func (f *fleet) awaitEqual(group raft.GroupID, ids ...raft.NodeID) []string {
	f.t.Helper()
	index, err := f.leading(group).ReadIndex(f.context())
	require.NoError(f.t, err)
	for _, id := range ids {
		f.eventually(fmt.Sprint(id, " has applied group ", group), func() bool {
			return f.has(id, group) && min(f.node(id, group).Status().AppliedIndex, f.node(id, group).Status().DurableIndex) >= index
		})
		require.Equal(f.t, f.recorder(ids[0], group).Seen(), f.recorder(id, group).Seen(), "%s in group %d", id, group)
	}
	return f.recorder(ids[0], group).Seen()
}

// roles lists the members of a group as its leader knows them.
func (f *fleet) roles(group raft.GroupID) (text string) {
	for _, m := range f.leading(group).Status().Members {
		text += fmt.Sprintf("%s:%s ", m.ID, m.Role)
	}
	return text
}

// remove stops the replica of a group, and deletes it.
func (f *fleet) remove(id raft.NodeID, group raft.GroupID) {
	f.t.Helper()
	require.NoError(f.t, f.node(id, group).Stop(f.context()))
	require.NoError(f.t, f.host(id).Delete(f.context(), group))
}

// recorder records the beginning of each command, so that large ones take no memory.
type recorder struct {
	fixture.Recorder
	before func(command []byte) // may block or panic; nil: nothing
}

func (r *recorder) Apply(command []byte) ([]byte, error) {
	if r.before != nil {
		r.before(command)
	}
	_, err := r.Recorder.Apply(command[:min(len(command), 32)])
	return nil, err
}

// createOnAll calls Create on each founder of a group.
func (f *fleet) createOnAll(group raft.GroupID, founders ...raft.NodeID) {
	f.t.Helper()
	for _, id := range founders {
		f.create(id, group, founders...)
	}
}
