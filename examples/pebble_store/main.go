// Pebble_store is a key-value store that keeps all groups of a host in one Pebble database. The command runs four hosts
// in one process, moves a replica under load, and removes its files. docs/guide/database.md explains the code.
//
// The files, in reading order:
//
//	command.go, keys.go, header.go   what the log and the database hold
//	machine.go, commit.go            applying commands, Sync and the checksum
//	snapshot.go, restore.go          streaming a state out and in
//	store.go, server.go              opening the database, the replicas and the host
//	write.go, read.go                writes that run once, and reads that never see a partial state
//	move.go, delete.go               moving a replica, and dropping its keys
//	demo.go                          the demonstration
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/raft/raft/examples/access"
)

func main() {
	var rules access.Rules
	rules.AddRaftFlags(flag.CommandLine)
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "pebble_store runs a demonstration, and takes flags only")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process
	if err := runDemo(ctx, os.TempDir(), rules, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "pebble_store:", err)
		os.Exit(1)
	}
}
