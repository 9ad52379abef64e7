package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/examples/access"
)

const groups = 16

// groupOf says which group keeps a word.
func groupOf(word string) raft.GroupID {
	return raft.GroupID(crc32.ChecksumIEEE([]byte(word)) % groups)
}

// tally is the state of one group. It counts its words.
type tally struct{ counts map[string]int }

func (t *tally) Apply(word []byte) ([]byte, error) {
	t.counts[string(word)]++
	return fmt.Append(nil, t.counts[string(word)]), nil
}

func (t *tally) Snapshot() ([]byte, error) { return json.Marshal(t.counts) }

func (t *tally) Restore(snapshot []byte) error {
	clear(t.counts)
	return json.Unmarshal(snapshot, &t.counts)
}

// start is what each machine does, under its own id.
func start(ctx context.Context, id raft.NodeID, peers map[raft.NodeID]string, dir string, options []raft.TCPOption) *raft.Host {
	config := raft.NewConfig(id, peers[id], peers)
	config.Cluster, config.DataDir = "words", dir
	host := must(raft.NewHost(raft.HostConfig{
		Config: config,
		Open: func(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error) {
			return &tally{counts: map[string]int{}}, nil
		},
	}, raft.NewTCPTransport(peers, 500*time.Millisecond, options...)))
	if err := host.Start(ctx); err != nil {
		log.Fatal(err)
	}
	return host
}

func main() {
	var rules access.Rules
	rules.AddRaftFlags(flag.CommandLine) // -key-file gives raft.WithKey, which hosts on several machines need
	flag.Parse()
	ctx, dir := context.Background(), must(os.MkdirTemp("", "words"))
	defer os.RemoveAll(dir)
	peers, listeners := map[raft.NodeID]string{}, map[raft.NodeID]net.Listener{}
	for _, id := range []raft.NodeID{"host1", "host2", "host3"} {
		listeners[id] = must(net.Listen("tcp", "127.0.0.1:0"))
		peers[id] = listeners[id].Addr().String()
	}
	var hosts []*raft.Host
	for id, listener := range listeners {
		host := start(ctx, id, peers, filepath.Join(dir, string(id)), rules.TCPOptions(raft.WithListener(listener)))
		defer host.Stop(ctx)
		hosts = append(hosts, host)
		for group := range raft.GroupID(groups) {
			must(host.Create(ctx, group, peers)) // only to bootstrap the group; later its replica starts with the host
		}
	}
	for i, word := range []string{"to", "be", "or", "not", "to", "be"} {
		node, _ := hosts[i%3].Node(groupOf(word))       // any host takes any word
		result := must(node.Execute(ctx, []byte(word))) // it waits for a leader, and retries without counting twice
		fmt.Printf("%s: %s, in group %d\n", word, result.Response, groupOf(word))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
