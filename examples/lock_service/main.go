// Lock_service shows locks with expiry, fencing tokens and waiting. It runs three members in memory, lets two
// clients compete for a lock while the leader stops, and ends.
//
// Read table.go for the state machine, clock.go for how time enters it, and service.go for what clients call.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/raft/raft"
)

func main() {
	if err := show(os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func show(out io.Writer) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{"a": "a", "b": "b", "c": "c"}
	services := map[raft.NodeID]*service{}
	for id := range peers {
		config, locks := raft.NewConfig(id, peers[id], peers), newTable()
		config.Storage = raft.NewMemoryStorage()
		configure(&config)
		node, err := raft.NewNode(config, locks, network.Transport(id))
		if err != nil {
			return err
		}
		if err := node.Start(ctx); err != nil {
			return err
		}
		defer node.Stop(ctx)
		services[id] = newService(node, locks)
		go services[id].run(ctx)
	}
	leadership, err := services["a"].node.WaitForLeader(ctx)
	if err != nil {
		return err
	}
	leader, follower := services[leadership.Leader], services["a"]
	if follower == leader {
		follower = services["b"]
	}

	alice, err := leader.Acquire(ctx, "printer", "alice", time.Second)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "alice holds the printer for a second, with token", alice.Token)
	_, err = follower.TryAcquire(ctx, "printer", "bob", time.Second)
	fmt.Fprintln(out, "bob tries:", err)

	fmt.Fprintln(out, "the leader stops, alice falls silent, and bob waits")
	if err := leader.node.Stop(ctx); err != nil {
		return err
	}
	bob, err := follower.Acquire(ctx, "printer", "bob", time.Minute)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "bob holds the printer, with token", bob.Token)
	fmt.Fprintln(out, "alice returns and releases:", follower.Release(ctx, "printer", alice.Token))
	holder, err := follower.Holder(ctx, "printer")
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "the holder is", holder.Owner)
	return follower.Release(ctx, "printer", bob.Token)
}
