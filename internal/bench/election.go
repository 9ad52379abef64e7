package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// The lines that a node's process prints.
const (
	lineLeads    = "leads"     // it has become leader
	lineWrote    = "wrote"     // and has committed and applied a command
	lineServes   = "serves"    // and has served callers for a while
	lineCaughtUp = "caught up" // in a failover: it has applied all that was committed before its start
	lineEnded    = "ended"     // added by the parent when the output ends
)

// elections repeatedly measures how long a cluster has no leader after the leader is killed or frozen. Nodes
// are processes, so that both faults are real.
func (t task) elections(ctx context.Context, s samples) error {
	for i := range t.Row.Trials {
		trial := t
		trial.Dir = filepath.Join(t.Dir, fmt.Sprintf("trial%d", i))
		if err := os.Mkdir(trial.Dir, 0o755); err != nil {
			return err
		}
		if err := errors.Join(trial.prepare(), trial.election(ctx, s)); err != nil {
			return err
		}
	}
	return nil
}

// election runs one trial.
func (t task) election(ctx context.Context, s samples) error {
	ctx, cancel := context.WithTimeout(ctx, 40*time.Second)
	defer cancel() // kills all processes, including a frozen one
	output := make(chan nodeLine, 64)
	var processes [3]*process
	for i := range processes {
		cmd, err := t.start(ctx, oneNode, i, output)
		if err != nil {
			return err
		}
		processes[i] = cmd
		defer func() { cancel(); _ = cmd.Wait() }()
	}
	leader, err := awaitLine(ctx, output, lineServes, -1)
	if err != nil {
		return err
	}
	return t.replace(ctx, processes[leader.node], leader.node, output, s)
}

// replace signals the leader's process, and measures the time until another node leads and writes.
func (t task) replace(ctx context.Context, p *process, leader int, output <-chan nodeLine, s samples) error {
	end := syscall.SIGKILL
	if t.Row.Frozen {
		end = syscall.SIGSTOP
	}
	began := time.Now()
	if err := p.Process.Signal(end); err != nil {
		return err
	}
	next, err := awaitLine(ctx, output, lineLeads, leader)
	if err != nil {
		return err
	}
	first, err := awaitLine(ctx, output, lineWrote, leader)
	if err != nil {
		return err
	}
	s.add(elected, millis(next.at.Sub(began)))
	s.add(wrote, millis(first.at.Sub(began)))
	return nil
}

// nodeLine is a line that a node has printed.
type nodeLine struct {
	node int
	what string
	at   time.Time
}

// awaitLine waits until a node other than except prints what.
func awaitLine(ctx context.Context, output <-chan nodeLine, what string, except int) (nodeLine, error) {
	for {
		select {
		case s := <-output:
			if s.what == what && s.node != except {
				return s, nil
			}
		case <-ctx.Done():
			return nodeLine{}, fmt.Errorf("no node says %q: %w", what, ctx.Err())
		}
	}
}

// process is one node or host of a cell.
type process struct {
	*exec.Cmd
	input io.Writer
}

// start starts a process that is one node or host. It ends with ctx.
func (t task) start(ctx context.Context, p part, node int, output chan<- nodeLine) (*process, error) {
	t.Part, t.Node = p, node
	cmd, err := t.command(ctx)
	if err != nil {
		return nil, err
	}
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			output <- nodeLine{t.Node, lines.Text(), time.Now()}
		}
		output <- nodeLine{t.Node, lineEnded, time.Now()}
	}()
	return &process{cmd, input}, nil
}

// runNode is the body of a node's process. Whenever its node becomes leader, it reports that, writes, and
// serves callers until it steps down. So a leader is always under load when it is killed.
func (t task) runNode(ctx context.Context, p peer, out io.Writer) error {
	n, err := openNode(p, t.options(), t.Node)
	if err != nil {
		return err
	}
	if t.Row.Kind == failover {
		go func() {
			if catchUp(ctx, n) == nil {
				fmt.Fprintln(out, lineCaughtUp)
			}
		}()
	}
	c := &cluster{nodes: make([]node, t.Row.members())}
	c.nodes[t.Node] = n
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
	some := proposals(c, row{Bytes: t.Row.Bytes, Callers: 16}, t.Dir)
	some.count = math.MaxInt                // until it is stopped
	go func() { _ = some.run(samples{}) }() // its callers may still fail for lack of a leader
	defer some.stage.Store(stopping)
	warmUp := 300 * time.Millisecond
	if t.Row.Kind == failover {
		warmUp = leaderWarmUp
	}
	if err := pause(ctx, warmUp); err != nil {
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
