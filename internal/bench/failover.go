package main

import (
	"context"
	"fmt"
	"time"
)

// leaderWarmUp is the least time under load between two changes of the leader in one cluster.
const leaderWarmUp = 200 * time.Millisecond

// failovers measures elections in one cluster of processes. Each killed leader starts again
// only after its successor has written, so that it takes no part in the election.
func (t task) failovers(ctx context.Context, s samples) error {
	ctx, cancel := context.WithCancel(ctx)
	output := make(chan nodeLine, 64)
	processes := map[int]*process{}
	defer func() {
		cancel() // kills the processes
		for _, cmd := range processes {
			_ = cmd.Wait()
		}
	}()
	for range t.Row.Trials {
		behind := 0
		for i := range t.Row.members() {
			if processes[i] != nil {
				continue
			}
			cmd, err := t.start(ctx, oneNode, i, output)
			if err != nil {
				return err
			}
			processes[i] = cmd
			behind++
		}
		leader, err := awaitService(ctx, output, behind)
		if err != nil {
			return err
		}
		if err := t.replace(ctx, processes[leader], leader, output, s); err != nil {
			return err
		}
		_ = processes[leader].Wait()
		delete(processes, leader)
	}
	return nil
}

// awaitService returns the latest leader, once it serves and the nodes behind have caught up.
func awaitService(ctx context.Context, output <-chan nodeLine, behind int) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 40*time.Second)
	defer cancel()
	leader, serves := -1, false
	for !serves || behind > 0 {
		select {
		case s := <-output:
			switch {
			case s.what == lineCaughtUp:
				behind--
			case s.what == lineLeads:
				leader, serves = s.node, false
			case s.what == lineServes && (leader < 0 || leader == s.node):
				leader, serves = s.node, true
			}
		case <-ctx.Done():
			return 0, fmt.Errorf("waiting for a leader to serve and %d nodes to catch up: %w", behind, ctx.Err())
		}
	}
	return leader, nil
}
