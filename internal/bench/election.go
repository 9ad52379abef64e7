package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"syscall"
	"time"
)

// fault is what happens to a leader. sick.go has those that its process survives.
type fault string

const (
	killed fault = "killed"
	frozen fault = "frozen"
)

var signals = map[fault]syscall.Signal{killed: syscall.SIGKILL, frozen: syscall.SIGSTOP}

// The lines that a node's process prints.
const (
	lineLeads    = "leads"     // it has become leader
	lineWrote    = "wrote"     // and has committed and applied a command
	lineServes   = "serves"    // and has served callers for leaderWarmUp
	lineCaughtUp = "caught up" // after a restart: it has applied all that was committed before
)

const (
	leaderWarmUp = 300 * time.Millisecond // the least time under load before a leader ends
	trialLimit   = 40 * time.Second       // for one change of the leader
)

// elections ends the first leader of a new cluster for each trial.
func (t task) elections(ctx context.Context, s samples) error {
	for range t.Row.Trials {
		trial, err := t.in(t.Dir)
		if err != nil {
			return err
		}
		if err := trial.replaceLeaders(ctx, 1, s); err != nil {
			return err
		}
	}
	return nil
}

// replaceLeaders ends some leaders of one cluster, whose nodes are processes so that the faults are real. Each starts
// again only after its successor has written, so that it takes no part in the election.
func (t task) replaceLeaders(ctx context.Context, leaders int, s samples) error {
	ctx, cancel := context.WithCancel(ctx)
	output := make(chan nodeLine, 64)
	processes := map[int]*process{}
	defer func() {
		cancel() // kills the processes
		for _, p := range processes {
			_ = p.Wait()
		}
	}()
	for range leaders {
		for i := range t.Row.members() {
			if processes[i] != nil {
				continue
			}
			p, err := t.start(ctx, electionNode, i, output)
			if err != nil {
				return err
			}
			processes[i] = p
		}
		leader, err := t.replaceLeader(ctx, processes, output, s)
		if err != nil {
			return err
		}
		_ = processes[leader].Process.Kill() // it may be frozen
		_ = processes[leader].Wait()
		delete(processes, leader)
		t.Restarted = true
	}
	return nil
}

// replaceLeader signals the process of the leader, and measures the time until another node has written.
func (t task) replaceLeader(ctx context.Context, processes map[int]*process, output <-chan nodeLine, s samples) (ended int, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialLimit)
	defer cancel()
	leader, err := awaitService(ctx, output, t.Restarted)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := processes[leader].Process.Signal(signals[t.Row.Fault]); err != nil {
		return 0, err
	}
	if _, err := awaitLine(ctx, output, lineLeads, leader); err != nil {
		return 0, err
	}
	first, err := awaitLine(ctx, output, lineWrote, leader)
	if err != nil {
		return 0, err
	}
	s.add(outage, first.at.Sub(began).Seconds())
	return leader, nil
}

// awaitService returns the latest leader, once it serves and a node that is behind has caught up.
func awaitService(ctx context.Context, output <-chan nodeLine, isBehind bool) (int, error) {
	leader, serves := -1, false
	for !serves || isBehind {
		select {
		case s := <-output:
			switch {
			case s.what == lineCaughtUp:
				isBehind = false
			case s.what == lineLeads:
				leader, serves = s.node, false
			case s.what == lineServes && (leader < 0 || leader == s.node):
				leader, serves = s.node, true
			}
		case <-ctx.Done():
			return 0, fmt.Errorf("a leader serves: %t, a node is behind: %t: %w", serves, isBehind, ctx.Err())
		}
	}
	return leader, nil
}

// runNode is the body of a node's process. Whenever its node becomes leader, it reports that, writes, and
// serves callers until it steps down. So a leader is always under load when it is killed.
func (t task) runNode(ctx context.Context, out io.Writer) error {
	n, err := t.openNode(t.Node)
	if err != nil {
		return err
	}
	if t.Restarted {
		go func() {
			if catchUp(ctx, n) == nil {
				fmt.Fprintln(out, lineCaughtUp)
			}
		}()
	}
	c := &cluster{nodes: []node{n}}
	for {
		if err := c.awaitLeader(ctx); err != nil {
			return err
		}
		fmt.Fprintln(out, lineLeads)
		for n.Leads() && firstWrite(ctx, n) != nil {
		}
		if !n.Leads() {
			continue
		}
		fmt.Fprintln(out, lineWrote)
		if err := t.serve(ctx, c, out); err != nil {
			return err
		}
	}
}

// serve runs callers while the node leads, and prints lineServes after the warm-up.
func (t task) serve(ctx context.Context, c *cluster, out io.Writer) error {
	some := proposals(c, t.Row)
	some.count = math.MaxInt                // until it is stopped
	go func() { _ = some.run(samples{}) }() // its callers may still fail for lack of a leader
	defer some.stage.Store(stopping)
	if err := pause(ctx, leaderWarmUp); err != nil {
		return err
	}
	fmt.Fprintln(out, lineServes)
	for (*c.leader.Load()).Leads() {
		if err := pause(ctx, time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
