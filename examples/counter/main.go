package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/raft/raft"
)

// counter is the replicated state, a sum. Every member applies the same commands to it.
type counter struct{ sum int }

func (c *counter) Apply(command []byte) ([]byte, error) {
	n, err := strconv.Atoi(string(command))
	if err != nil {
		return nil, err // a result like any other, and the same on every member
	}
	c.sum += n
	return c.Snapshot()
}

func (c *counter) Snapshot() ([]byte, error) { return strconv.AppendInt(nil, int64(c.sum), 10), nil }

func (c *counter) Restore(snapshot []byte) (err error) {
	c.sum, err = strconv.Atoi(string(snapshot))
	return err
}

func main() {
	ctx, id := context.Background(), flag.String("id", "node1", "which of the peers to run")
	peers := map[raft.NodeID]string{"node1": "127.0.0.1:5001", "node2": "127.0.0.1:5002", "node3": "127.0.0.1:5003"}
	flag.Parse()
	config := raft.NewConfig(raft.NodeID(*id), peers[raft.NodeID(*id)], peers) // data in <id>.raft
	config.ForwardProposals = true                                             // followers forward commands to the leader
	node, err := raft.NewNode(config, new(counter), raft.NewTCPTransport(peers, 500*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	if err := node.Start(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("waiting for a second member")
	session, err := node.OpenSession(ctx) // retries without adding twice
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready: type numbers")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		result, err := session.Propose(ctx, lines.Bytes())
		for errors.Is(err, raft.ErrSessionExpired) && errors.Is(err, raft.ErrNotAccepted) { // newer sessions took its place
			if session, err = node.OpenSession(ctx); err != nil {
				log.Fatal(err)
			}
			result, err = session.Propose(ctx, lines.Bytes())
		}
		if err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("sum:", string(result.Response))
		}
	}
	node.Stop(ctx)
}
