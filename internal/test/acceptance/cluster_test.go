package raft_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// The default times of the clusters in these tests.
const (
	heartbeat       = 100 * time.Millisecond
	electionTimeout = 500 * time.Millisecond

	// convergeTime is how long a cluster without faults may take to reach a stable state.
	convergeTime = 10 * electionTimeout
)

// cluster is a set of nodes in the virtual time of a bubble, by default on a memory network. Its cleanup
// stops all nodes. A leaked goroutine fails the test, because the bubble cannot end.
type cluster struct {
	t       *testing.T
	network *raft.MemoryNetwork
	ids     []raft.NodeID
	members map[raft.NodeID]*member
	options clusterOptions
}

// clusterOptions override the defaults of a cluster.
type clusterOptions struct {
	configure func(*raft.Config)
	machine   func(raft.NodeID) raft.StateMachine  // instead of a recorder
	transport func(raft.Transport) raft.Transport  // wraps each transport
	each      func(raft.NodeID, *raft.Config)      // configures one node
	ended     func(*testing.T, raft.NodeID, error) // instead of requiring that Run returns nil
	connect   func(raft.Config) raft.Transport     // instead of the memory network
}

// member is the current run of a node, and the disk that outlives it.
type member struct {
	*process
	id      raft.NodeID
	disk    *disk
	machine raft.StateMachine
	joins   bool // sets Config.Join
}

// leadSoon shortens the election timeout that a new sole voter awaits, for tests in real time.
func leadSoon(config *raft.Config) {
	config.ElectionTimeout, config.DiskStallLimit = 50*time.Millisecond, time.Minute
}

// newCluster returns n nodes, a, b, c and so on, that do not run yet.
func newCluster(t *testing.T, n int, options clusterOptions) *cluster {
	c := &cluster{t: t, network: raft.NewMemoryNetwork(), members: map[raft.NodeID]*member{}, options: options}
	for i := range n {
		c.add(raft.NodeID('a' + rune(i)))
	}
	t.Cleanup(c.stopAll)
	return c
}

// startCluster starts n nodes and waits until one of them leads.
func startCluster(t *testing.T, n int, options clusterOptions) *cluster {
	c := newCluster(t, n, options)
	c.start(c.ids...)
	c.leader()
	c.awaitFounders()
	return c
}

// awaitFounders lets hosted founders finish asking for admission, which they may still do when the first leader is elected.
func (c *cluster) awaitFounders() {
	if isHosted() {
		time.Sleep(2 * electionTimeout)
	}
}

func (c *cluster) addresses() map[raft.NodeID]string {
	book := map[raft.NodeID]string{}
	for _, id := range c.ids {
		if !c.members[id].joins {
			book[id] = addressOf(id)
		}
	}
	return book
}

func addressOf(id raft.NodeID) string { return "address of " + string(id) }

// add gives the cluster a node with an empty disk, and does not start it.
func (c *cluster) add(id raft.NodeID) *member {
	c.ids = append(c.ids, id)
	c.members[id] = &member{process: new(process), id: id, disk: newDisk()}
	return c.members[id]
}

// join starts a new node that waits to be added.
func (c *cluster) join(id raft.NodeID) {
	c.add(id).joins = true
	c.start(id)
}

// overPipes returns a TCP transport whose connections are pipes, so that it works in a bubble.
func overPipes(network *testenv.PipeNetwork, address string, peers map[raft.NodeID]string) raft.Transport {
	return raft.NewTCPTransport(peers, electionTimeout, raft.WithListener(network.Listen(address)), raft.WithDialer(network.Dialer(address)))
}

// config returns the configuration of a node.
func (c *cluster) config(id raft.NodeID) raft.Config {
	config := raft.NewConfig(id, addressOf(id), c.addresses())
	if c.members[id].joins {
		config.Peers, config.Join = nil, true
	}
	config.HeartbeatInterval, config.ElectionTimeout = heartbeat, electionTimeout
	if config.Storage = c.members[id].disk; isHosted() {
		config.SegmentBytes = 1 << 20 // the files are on the heap, which some tests measure
	}
	if c.options.configure != nil {
		c.options.configure(&config)
	}
	if c.options.each != nil {
		c.options.each(id, &config)
	}
	return config
}

// parts returns what a node is made of: its configuration with its disk, a new state machine and a new transport.
func (c *cluster) parts(id raft.NodeID) (raft.Config, raft.StateMachine, raft.Transport) {
	awaitEmptyHosts(c.t)
	m := c.members[id]
	m.machine = newRecorder()
	if c.options.machine != nil {
		m.machine = c.options.machine(id)
	}
	config := c.config(id)
	var transport raft.Transport
	if c.options.connect != nil {
		transport = c.options.connect(config)
	} else {
		transport = c.network.Transport(id)
	}
	if c.options.transport != nil {
		transport = c.options.transport(transport)
	}
	return config, m.machine, transport
}

// build makes a plain node that does not run yet.
func (c *cluster) build(id raft.NodeID) *member {
	config, machine, transport := c.parts(id)
	c.members[id].process = newProcess(c.t, config, machine, transport)
	return c.members[id]
}

// failStart starts a node that must not get as far as to serve, and returns it with the reason.
func (c *cluster) failStart(id raft.NodeID) (*raft.Node, error) {
	config, machine, transport := c.parts(id)
	c.members[id].node = nil
	if isHosted() {
		p := startHosted(c.t, config, machine, transport)
		defer time.AfterFunc(time.Hour, p.kill).Stop() // it has started after all
		<-p.ended
		return p.node, p.err
	}
	node := newProcess(c.t, config, machine, transport).node
	return node, node.Start(c.t.Context())
}

// mayLoseDisk is for clusters in which a founding member comes back without its disk, and
// stops once it learns that.
func mayLoseDisk(t *testing.T, _ raft.NodeID, err error) {
	if err != nil {
		require.ErrorIs(t, err, raft.ErrOtherDisk)
	}
}

// anyExit is for clusters whose tests check for themselves how nodes end.
func anyExit(*testing.T, raft.NodeID, error) {}

// start builds and runs nodes. Each resumes from its disk.
func (c *cluster) start(ids ...raft.NodeID) {
	for _, id := range ids {
		config, machine, transport := c.parts(id)
		c.members[id].process = startProcess(c.t, config, machine, transport)
	}
}

// stop calls Stop on one node after the other.
func (c *cluster) stop(ids ...raft.NodeID) {
	for _, id := range ids {
		require.NoError(c.t, c.node(id).Stop(context.Background()))
		c.checkExit(c.members[id])
	}
}

// kill ends nodes without a handover. Their stalled writes are lost.
func (c *cluster) kill(ids ...raft.NodeID) {
	for _, id := range ids {
		m := c.members[id]
		m.kill()
		m.disk.lose()
		c.checkExit(m)
	}
}

// checkExit checks how a node ended.
func (c *cluster) checkExit(m *member) {
	<-m.ended
	m.kill()
	if c.options.ended != nil {
		c.options.ended(c.t, m.id, m.err)
	} else {
		require.NoError(c.t, m.err, "Run of %s", m.id)
	}
	m.node = nil
}

func (c *cluster) stopAll() {
	for _, id := range c.ids {
		c.members[id].disk.resume()
	}
	for _, id := range c.ids {
		if c.members[id].ended != nil && c.members[id].node != nil {
			c.stop(id)
		}
	}
}

func (c *cluster) node(id raft.NodeID) *raft.Node    { return c.members[id].node }
func (c *cluster) disk(id raft.NodeID) *disk         { return c.members[id].disk }
func (c *cluster) status(id raft.NodeID) raft.Status { return c.members[id].node.Status() }
func (c *cluster) applied(id raft.NodeID) []string {
	return c.members[id].machine.(interface{ seen() []string }).seen()
}
func (c *cluster) replicaDir(id raft.NodeID) string { return replicaDirIn(c.config(id).DataDir) }
func (c *cluster) isRunning(id raft.NodeID) bool    { return c.members[id].node != nil }
func (c *cluster) isLeader(id raft.NodeID) bool     { return c.status(id).Role == raft.Leader }
func (c *cluster) others(id raft.NodeID) []raft.NodeID {
	return slices.DeleteFunc(slices.Clone(c.ids), func(other raft.NodeID) bool { return other == id })
}

// offlineDir returns what RecoverCluster and the other functions for stopped nodes take as the directory of a node.
func (c *cluster) offlineDir(id raft.NodeID) string {
	if isHosted() {
		return fmt.Sprintf("%s/groups/%d", c.config(id).DataDir, testedGroup)
	}
	return c.config(id).DataDir
}

// running returns the nodes that run.
func (c *cluster) running() []raft.NodeID {
	return slices.DeleteFunc(slices.Clone(c.ids), func(id raft.NodeID) bool { return !c.isRunning(id) })
}

// propose proposes a command and requires that it is applied.
func (c *cluster) propose(id raft.NodeID, command string) raft.Result {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	result, err := c.node(id).Propose(ctx, []byte(command))
	require.NoError(c.t, err)
	return result
}

// outcome is how a proposal ended.
type outcome struct {
	result raft.Result
	err    error
}

// proposeLater proposes in the background.
func (c *cluster) proposeLater(ctx context.Context, id raft.NodeID, command string) <-chan outcome {
	node, ended := c.node(id), make(chan outcome, 1)
	go func() {
		result, err := node.Propose(ctx, []byte(command))
		ended <- outcome{result, err}
	}()
	return ended
}

// requireUnknown requires that an error reports an unknown outcome.
func requireUnknown(t *testing.T, err error) *raft.OutcomeUnknownError {
	var unknown *raft.OutcomeUnknownError
	if errors.As(err, &unknown) && errors.Is(err, raft.ErrOutcomeUnknown) && !errors.Is(err, raft.ErrNotAccepted) {
		return unknown // as in requireRefused
	}
	t.Helper()
	require.ErrorAs(t, err, &unknown)
	require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
	require.NotErrorIs(t, err, raft.ErrNotAccepted)
	return unknown
}

// requireRefused requires that an error says that the command is in no log.
func requireRefused(t *testing.T, err error) {
	if errors.Is(err, raft.ErrNotAccepted) && !errors.Is(err, raft.ErrOutcomeUnknown) {
		return // some tests call this for each of many commands, and require is slow
	}
	t.Helper()
	require.ErrorIs(t, err, raft.ErrNotAccepted)
	require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
}

func newMember(id raft.NodeID) raft.Member { return raft.Member{ID: id, Address: addressOf(id)} }

// mayBeRemoved is for clusters whose nodes are removed.
func mayBeRemoved(t *testing.T, _ raft.NodeID, err error) {
	if err != nil {
		require.ErrorIs(t, err, raft.ErrRemoved)
	}
}

// mayBeRemovedOrWiped is for clusters in which members stop because they were removed or have lost their disks.
func mayBeRemovedOrWiped(t *testing.T, id raft.NodeID, err error) {
	if err != nil && !errors.Is(err, raft.ErrRemoved) {
		require.ErrorIs(t, err, raft.ErrOtherDisk, "%s", id)
	}
}

// roles lists the members as a node knows them.
func (c *cluster) roles(id raft.NodeID) string {
	text := ""
	for _, m := range c.status(id).Members {
		text += fmt.Sprintf("%s:%s ", m.ID, m.Role)
	}
	return text
}

// proposeMany proposes n numbered commands, each once the cluster is idle again.
func (c *cluster) proposeMany(id raft.NodeID, from, n int) {
	c.t.Helper()
	for i := range n {
		c.propose(id, fmt.Sprint("command ", from+i))
		synctest.Wait()
	}
}

// frequentSnapshots makes nodes take a snapshot every few entries.
func frequentSnapshots(config *raft.Config) {
	config.SnapshotEntries, config.SnapshotBytes, config.TrailingEntries = 20, 1<<20, 5
}

func (c *cluster) restoreCount(id raft.NodeID) int {
	return c.members[id].machine.(interface{ restores() int }).restores()
}

// session opens a session at a node.
func (c *cluster) session(id raft.NodeID) *raft.Session {
	c.t.Helper()
	s, err := c.node(id).OpenSession(c.t.Context())
	require.NoError(c.t, err)
	return s
}

// makeLeader hands leadership to a node.
func (c *cluster) makeLeader(id raft.NodeID) {
	c.t.Helper()
	if leader := c.leader(); leader != id {
		require.NoError(c.t, c.node(leader).TransferLeadership(c.t.Context(), id))
	}
	require.Equal(c.t, id, c.leader())
}

func forwarding(config *raft.Config) { config.ForwardProposals = true }

// requireUnknownOrRefused requires the error of a command at a node that has stopped.
func requireUnknownOrRefused(t *testing.T, err error) {
	t.Helper()
	require.True(t, errors.Is(err, raft.ErrNotAccepted) || errors.Is(err, raft.ErrOutcomeUnknown), "%v", err)
}

// directories gives every node a data directory, which outlives it.
func directories(t *testing.T) clusterOptions {
	root := testenv.TempDir(t)
	return clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
		config.Storage, config.DataDir = nil, filepath.Join(root, string(id))
		config.SegmentBytes = 64 << 10
		config.LogCacheBytes = 1 << 10
	}}
}

// restart kills nodes together, and starts them again.
func (c *cluster) restart(ids ...raft.NodeID) {
	c.kill(ids...)
	c.start(ids...)
}

// wipe restarts a member with an empty disk and Join.
func (c *cluster) wipe(id raft.NodeID) {
	c.kill(id)
	c.members[id].disk, c.members[id].joins = newDisk(), true
	c.start(id)
}

// startFilled starts a cluster that a leads, with 30 commands.
func startFilled(t *testing.T, n int, options clusterOptions) *cluster {
	c := startCluster(t, n, options)
	c.makeLeader("a")
	c.proposeMany("a", 0, 30)
	c.awaitEqual()
	return c
}

// startWith starts some founding members, and has the first one lead.
func (c *cluster) startWith(ids ...raft.NodeID) {
	c.start(ids...)
	leader := c.leaderOf(ids...)
	if c.awaitFounders(); leader != ids[0] {
		require.NoError(c.t, c.node(leader).TransferLeadership(c.t.Context(), ids[0]))
		c.leaderOf(ids...)
	}
}

// addVoters adds voters to a cluster that a leads.
func (c *cluster) addVoters(ids ...raft.NodeID) {
	for _, id := range ids {
		c.join(id)
		require.NoError(c.t, c.node("a").AddVoter(timeoutContext(c.t), newMember(id)))
	}
}

// delayAll delays the messages between all nodes.
func (c *cluster) delayAll(d time.Duration) {
	for _, from := range c.ids {
		for _, to := range c.others(from) {
			c.network.Delay(from, to, d, d)
		}
	}
}

// dropEntriesTo drops the AppendEntries for a node, which still gets heartbeats but does not catch up.
func (c *cluster) dropEntriesTo(id raft.NodeID) {
	c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		_, entries := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: entries && to == id}
	})
}

func (c *cluster) takeSnapshot(id raft.NodeID) {
	c.t.Helper()
	time.Sleep(heartbeat)
	_, err := c.node(id).TakeSnapshot(c.t.Context())
	require.NoError(c.t, err)
}

// addLater calls AddVoter in the background.
func (c *cluster) addLater(ctx context.Context, by, id raft.NodeID) <-chan error {
	node, ended := c.node(by), make(chan error, 1)
	go func() { ended <- node.AddVoter(ctx, newMember(id)) }()
	return ended
}

// ensureLater calls EnsureMember in the background.
func (c *cluster) ensureLater(ctx context.Context, by raft.NodeID, m raft.Member) <-chan error {
	node, ended := c.node(by), make(chan error, 1)
	go func() { ended <- node.EnsureMember(ctx, m) }()
	return ended
}

// voters lists the voters of a node's configuration.
func voters(s raft.Status) (names string) {
	for _, m := range s.Members {
		if m.Role == raft.Voter {
			names += string(m.ID)
		}
	}
	return names
}
