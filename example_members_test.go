package raft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// join starts a node that waits until a leader adds it, and learns from that leader where
// the other members are.
func join(ctx context.Context, id raft.NodeID, address string) (*raft.Node, error) {
	config := raft.NewConfig(id, address, nil) // data in <id>.raft, empty at first
	node, err := raft.NewNode(config, new(counter), raft.NewTCPTransport(nil, 500*time.Millisecond))
	if err != nil {
		return nil, err
	}
	go node.Run(ctx)
	return node, nil
}

// A node joins: it starts empty, and the leader adds it.
func ExampleNode_AddVoter() {
	defer inTemporaryDirectory()() // which gets the data
	addresses := freeAddresses("node1", "node4")
	peers = map[raft.NodeID]string{"node1": addresses["node1"]}
	ctx := context.Background()
	leader, err := start(ctx, "node1")
	if err != nil {
		log.Fatal(err)
	}
	awaitLeader(leader, "")
	newcomer, err := join(ctx, "node4", addresses["node4"])
	if err != nil {
		log.Fatal(err)
	}

	if err := leader.AddVoter(ctx, raft.Member{ID: "node4", Address: addresses["node4"]}); err != nil {
		log.Fatal(err)
	}
	for _, m := range leader.Status().Members {
		fmt.Println(m.ID, m.Role)
	}
	newcomer.Stop(ctx)
	leader.Stop(ctx)
	// Output:
	// node1 voter
	// node4 voter
}

// A node joins by itself: it asks a member of the cluster, which looks it up in the inventory.
func ExampleConfig_admit() {
	defer inTemporaryDirectory()() // which gets the data
	ctx, inventory := context.Background(), []raft.NodeID{"node4"}
	addresses := freeAddresses("node1", "node4")
	founders := map[raft.NodeID]string{"node1": addresses["node1"]}

	config := raft.NewConfig("node1", addresses["node1"], founders)
	config.Admit = func(_ context.Context, request raft.JoinRequest) error {
		if !slices.Contains(inventory, request.Member.ID) {
			return errors.New("not in the inventory")
		}
		return nil
	}
	first := mustStart(ctx, config)
	defer first.Stop(ctx)

	newcomer := mustStart(ctx, raft.NewConfig("node4", addresses["node4"], founders))
	defer newcomer.Stop(ctx)
	leadership, err := newcomer.WaitForLeader(ctx)
	fmt.Println(leadership.Leader, err)
	// Output: node1 <nil>
}

// mustStart runs a node with a counter, over TCP.
func mustStart(ctx context.Context, config raft.Config) *raft.Node {
	config.ElectionTimeout, config.DiskStallLimit = 100*time.Millisecond, time.Minute // so that the example begins soon
	node, err := raft.NewNode(config, new(counter), raft.NewTCPTransport(config.Peers, 500*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	if err := node.Start(ctx); err != nil {
		log.Fatal(err)
	}
	return node
}

// save writes a backup with every acknowledged write. The file appears once it is whole, and replaces no other.
func save(ctx context.Context, node *raft.Node, name string) error {
	if _, err := node.ReadIndex(ctx); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(name), "unfinished-backup-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = node.Backup(ctx, file)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Link(file.Name(), name)
}

// restore makes a directory for node9 from a backup.
func restore(name, address string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	return raft.RestoreBackup(file, "node9.raft", raft.Member{ID: "node9", Address: address})
}

// A backup of one cluster is the beginning of another.
func ExampleNode_Backup() {
	defer inTemporaryDirectory()()
	ctx := context.Background()
	addresses := freeAddresses("node1", "node9")
	first := mustStart(ctx, raft.NewConfig("node1", addresses["node1"], map[raft.NodeID]string{"node1": addresses["node1"]}))
	defer first.Stop(ctx)
	awaitLeader(first, "")
	if _, err := first.Propose(ctx, []byte("5")); err != nil {
		log.Fatal(err)
	}
	if err := save(ctx, first, "counter.backup"); err != nil {
		log.Fatal(err)
	}

	if err := restore("counter.backup", addresses["node9"]); err != nil {
		log.Fatal(err)
	}
	next := mustStart(ctx, raft.NewConfig("node9", addresses["node9"], map[raft.NodeID]string{"node9": addresses["node9"]}))
	defer next.Stop(ctx)
	awaitLeader(next, "")
	result, err := next.Propose(ctx, []byte("1"))
	fmt.Println(string(result.Response), err)
	// Output: 6 <nil>
}

// replaceState gives a running cluster the state of a backup.
func replaceState(ctx context.Context, leader *raft.Node, name string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = leader.Restore(ctx, file)
	return err
}

// A running cluster goes back to the state of a backup.
func ExampleNode_Restore() {
	defer inTemporaryDirectory()()
	ctx := context.Background()
	addresses := freeAddresses("node1")
	node := mustStart(ctx, raft.NewConfig("node1", addresses["node1"], map[raft.NodeID]string{"node1": addresses["node1"]}))
	defer node.Stop(ctx)
	awaitLeader(node, "")
	add := func(amount string) {
		result, err := node.Propose(ctx, []byte(amount))
		fmt.Println(string(result.Response), err)
	}
	add("5")
	if err := save(ctx, node, "counter.backup"); err != nil {
		log.Fatal(err)
	}
	add("100")

	if err := replaceState(ctx, node, "counter.backup"); err != nil {
		log.Fatal(err)
	}
	add("1")
	// Output:
	// 5 <nil>
	// 105 <nil>
	// 6 <nil>
}

// A cluster grows and shrinks at work: from 1 voter to 3, 5, 7 and back to 3.
func ExampleNode_ChangeMembers() {
	for _, line := range growAndShrink() {
		fmt.Println(line)
	}
	// Output:
	// 3 voters, and the sum is 1
	// 5 voters, and the sum is 2
	// 7 voters, and the sum is 3
	// 3 voters, and the sum is 4
}

func growAndShrink() (lines []string) {
	ctx, stopAll := context.WithCancel(context.Background())
	network := raft.NewMemoryNetwork()
	nodes := map[raft.NodeID]*raft.Node{}
	start := func(config raft.Config) {
		config.Storage = raft.NewMemoryStorage()
		config.ElectionTimeout = time.Second // a busy machine is no reason for an election
		node, err := raft.NewNode(config, new(counter), network.Transport(config.ID))
		if err != nil {
			log.Fatal(err)
		}
		go node.Run(ctx)
		nodes[config.ID] = node
	}
	start(raft.NewConfig("n1", "n1", map[raft.NodeID]string{"n1": "n1"}))
	awaitLeader(nodes["n1"], "")
	grow := func(ids ...raft.NodeID) {
		var changes []raft.MemberChange
		for _, id := range ids {
			start(raft.NewConfig(id, string(id), nil))
			changes = append(changes, raft.MemberChange{Kind: raft.ChangeAdd, Member: raft.Member{ID: id, Address: string(id), Role: raft.Voter}})
		}
		lines = append(lines, change(nodes["n1"], changes...))
	}
	grow("n2", "n3")
	grow("n4", "n5")
	grow("n6", "n7")
	var removals []raft.MemberChange
	for _, id := range []raft.NodeID{"n4", "n5", "n6", "n7"} {
		removals = append(removals, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: id}})
	}
	lines = append(lines, change(nodes["n1"], removals...))
	stopAll() // unlike Stop, this hands nothing over
	for _, node := range nodes {
		<-node.Done()
	}
	return lines
}

// change changes the members and then adds 1.
func change(leader *raft.Node, changes ...raft.MemberChange) string {
	if _, err := leader.ChangeMembers(context.Background(), 0, changes...); err != nil {
		log.Fatal(err)
	}
	result, err := leader.Propose(context.Background(), []byte("1"))
	if err != nil {
		log.Fatal(err)
	}
	return fmt.Sprintf("%d voters, and the sum is %s", len(leader.Status().Members), result.Response)
}

// Two of three nodes are lost for good. The third becomes a cluster of its own.
func ExampleRecoverCluster() {
	dir, err := os.MkdirTemp("", "survivor")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	loseMajority(dir)

	survivor, err := raft.InspectSurvivor(dir)
	if err != nil {
		log.Fatal(err)
	}
	log.Print(survivor) // compare it with what the others have
	if _, err := raft.RecoverCluster(dir, raft.Member{ID: survivor.ID}); err != nil {
		log.Fatal(err)
	}

	ctx := context.Background()
	network := raft.NewMemoryNetwork()
	node := startOn(ctx, dir, network)
	if err := node.AddVoter(ctx, joiner(ctx, "node4", network)); err != nil {
		log.Fatal(err)
	}
	result, err := node.Propose(ctx, []byte("1"))
	fmt.Println("the sum is", string(result.Response), err)
	for _, m := range node.Status().Members {
		fmt.Println(m.ID, m.Role)
	}
	node.Stop(ctx)
	// Output:
	// the sum is 42 <nil>
	// node1 voter
	// node4 voter
}

// loseMajority leaves the directory of node1 of a cluster of three.
func loseMajority(dir string) {
	ctx, cancel := context.WithCancel(context.Background())
	network := raft.NewMemoryNetwork()
	node := startOn(ctx, dir, network)
	for _, id := range []raft.NodeID{"node2", "node3"} {
		if err := node.AddVoter(ctx, joiner(ctx, id, network)); err != nil {
			log.Fatal(err)
		}
	}
	if _, err := node.Propose(ctx, []byte("41")); err != nil {
		log.Fatal(err)
	}
	if _, err := node.TakeSnapshot(ctx); err != nil { // of what is on its own disk, not just on those of others
		log.Fatal(err)
	}
	cancel()
	<-node.Done()
}

// startOn starts node1 and waits until it leads.
func startOn(ctx context.Context, dir string, network *raft.MemoryNetwork) *raft.Node {
	config := raft.NewConfig("node1", "node1", map[raft.NodeID]string{"node1": "node1"})
	config.DataDir = dir
	node, err := raft.NewNode(config, new(counter), network.Transport("node1"))
	if err != nil {
		log.Fatal(err)
	}
	go node.Run(ctx)
	awaitLeader(node, "")
	return node
}

// joiner starts a node that waits to be added.
func joiner(ctx context.Context, id raft.NodeID, network *raft.MemoryNetwork) raft.Member {
	config := raft.NewConfig(id, string(id), nil)
	config.Storage = raft.NewMemoryStorage()
	node, err := raft.NewNode(config, new(counter), network.Transport(id))
	if err != nil {
		log.Fatal(err)
	}
	go node.Run(ctx)
	return raft.Member{ID: id, Address: config.Address}
}

// Nodes and their HTTP clients can share a port.
func ExampleWithListener() {
	ctx := context.Background()
	listeners, peers := map[raft.NodeID]net.Listener{}, map[raft.NodeID]string{}
	for _, id := range []raft.NodeID{"a", "b", "c"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		listeners[id], peers[id] = listener, listener.Addr().String()
	}
	for id, listener := range listeners {
		forRaft, forHTTP := split(listener)
		config := raft.NewConfig(id, peers[id], peers)
		config.Storage = raft.NewMemoryStorage()
		node, err := raft.NewNode(config, new(board), raft.NewTCPTransport(peers, time.Second, raft.WithListener(forRaft)))
		if err != nil {
			log.Fatal(err)
		}
		if err := node.Start(ctx); err != nil {
			log.Fatal(err)
		}
		defer node.Stop(ctx)
		go http.Serve(forHTTP, pinTo(node))
	}

	response, err := http.Post("http://"+peers["b"], "text/plain", strings.NewReader("hello"))
	if err != nil {
		log.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	fmt.Println(string(body), err)
	// Output: on the board: hello <nil>
}

// pinTo pins what is posted to the board. The session retries if the leader changes.
func pinTo(node *raft.Node) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		var result raft.Result
		if err == nil {
			result, err = node.Execute(r.Context(), text)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Write(result.Response)
	}
}

// board is a state machine with room for one text.
type board struct{ text []byte }

func (b *board) Apply(command []byte) ([]byte, error) {
	b.text = bytes.Clone(command)
	return append([]byte("on the board: "), command...), nil
}

func (b *board) Snapshot() ([]byte, error) { return b.text, nil }

func (b *board) Restore(snapshot []byte) error {
	b.text = bytes.Clone(snapshot)
	return nil
}

// split returns two listeners that share a port: one for connections of nodes, which begin with the
// byte 0x8c, and one for all others. Closing either closes both.
func split(port net.Listener) (forRaft, forHTTP net.Listener) {
	ctx, cancel := context.WithCancel(context.Background())
	nodes, others := &branch{port, make(chan net.Conn), ctx}, &branch{port, make(chan net.Conn), ctx}
	sort := func(conn net.Conn) {
		first := make([]byte, 1)
		conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		if _, err := io.ReadFull(conn, first); err != nil {
			conn.Close()
			return
		}
		conn.SetReadDeadline(time.Time{})
		to := others
		if first[0] == 0x8c {
			to = nodes
		}
		select {
		case to.conns <- unread{conn, io.MultiReader(bytes.NewReader(first), conn)}:
		case <-ctx.Done():
			conn.Close()
		}
	}
	go func() {
		defer cancel()
		for {
			switch conn, err := port.Accept(); {
			case err == nil:
				go sort(conn)
			case errors.Is(err, net.ErrClosed):
				return
			default:
				time.Sleep(10 * time.Millisecond) // there may be too many open files
			}
		}
	}()
	return nodes, others
}

// branch is a listener that gets some of the connections of a port.
type branch struct {
	net.Listener
	conns chan net.Conn
	open  context.Context
}

func (b *branch) Accept() (net.Conn, error) {
	select {
	case conn := <-b.conns:
		return conn, nil
	case <-b.open.Done():
		return nil, net.ErrClosed
	}
}

// unread is a connection whose first byte has been looked at.
type unread struct {
	net.Conn
	all io.Reader
}

func (u unread) Read(b []byte) (int, error) { return u.all.Read(b) }

// allRun reports whether every member answers, and runs this version of the application or a later one.
func allRun(ctx context.Context, node *raft.Node, version int) bool {
	members := node.ClusterStatus(ctx)
	for _, m := range members {
		if has, _ := strconv.Atoi(m.Status.ApplicationVersion); m.Err != nil || has < version {
			return false
		}
	}
	return len(members) > 0
}

func TestNewCommandIsHeldBackUntilAllMembersKnowIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{"a": "a", "b": "b"}
		start := func(id raft.NodeID, version string, storage raft.Storage) *raft.Node {
			config := raft.NewConfig(id, peers[id], peers)
			config.Storage, config.ApplicationVersion = storage, version
			return startInTest(t, config, network)
		}
		storage := raft.NewMemoryStorage()
		a, b := start("a", "2", raft.NewMemoryStorage()), start("b", "", storage)
		time.Sleep(3 * time.Second) // for the first start
		require.False(t, allRun(t.Context(), a, 2))
		require.NoError(t, b.Stop(t.Context()))
		require.False(t, allRun(t.Context(), a, 2))
		start("b", "2", storage)
		require.True(t, allRun(t.Context(), a, 2))
	})
}
