package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/raft/raft"
)

type counter struct{ sum int } // the replicated state

func (c *counter) Snapshot() ([]byte, error)     { return json.Marshal(c.sum) }
func (c *counter) Restore(snapshot []byte) error { return json.Unmarshal(snapshot, &c.sum) }
func (c *counter) Apply(command []byte) ([]byte, error) {
	var n int
	err := json.Unmarshal(command, &n) // an error leaves n at 0, and reaches the caller
	c.sum += n
	return fmt.Append(nil, c.sum), err
}

func main() {
	id := flag.String("id", "node1", "which of the peers to run")
	flag.Parse()
	peers := map[raft.NodeID]string{"node1": "127.0.0.1:5001", "node2": "127.0.0.1:5002", "node3": "127.0.0.1:5003"}
	config := raft.NewConfig(raft.NodeID(*id), peers[raft.NodeID(*id)], peers) // data in <id>.raft
	node, err := raft.NewNode(config, new(counter), raft.NewTCPTransport(peers, 500*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { node.Stop(context.Background()) }) // a leader hands over first
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			result, err := node.Execute(ctx, lines.Bytes()) // on any member, and at most once
			fmt.Printf("sum: %s, error: %v\n", result.Response, err)
		}
	}()
	if err := node.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}
