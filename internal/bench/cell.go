package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"runtime"
	"slices"
	"time"
)

// perform runs the task of this process, and prints its samples.
func (t task) perform(ctx context.Context, out io.Writer) error {
	log.SetOutput(io.Discard) // silences the other libraries
	p, err := peerNamed(t.Peer)
	if err != nil {
		return err
	}
	switch t.Part {
	case oneNode:
		if t.Row.Kind == sick {
			return t.runPatient(ctx, p, os.Stdin, out)
		}
		return t.runNode(ctx, p, out)
	case oneHost:
		return t.runHost(ctx, p, os.Stdin, out)
	case fillLogs:
		return t.fill(ctx, p)
	}
	s := samples{}
	switch t.Row.Kind {
	case election:
		err = t.elections(ctx, s)
	case failover:
		err = t.failovers(ctx, s)
	case sick:
		err = t.sickLeader(ctx, s)
	case rolling:
		err = t.rolling(ctx, p, s)
	case restart:
		err = t.restart(ctx, p, s)
	case lag:
		err = t.lag(ctx, p, s)
	case manyGroups:
		err = t.groups(ctx, s)
	case calls:
		err = t.calls(ctx, p, s)
	case sleeping:
		err = t.sleep(ctx, s)
	case move:
		err = t.largeState(ctx, s)
	case features:
		err = t.featureRate(ctx, p, s)
	case witnessSize:
		err = t.witnessPeaks(ctx, s)
	case beside:
		err = t.beside(ctx, p, s)
	default:
		err = t.steady(ctx, p, s)
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(s)
}

// options returns the options of the row's nodes.
func (t task) options() options {
	largest := t.Row.Bytes
	if t.Row.Kind == beside {
		largest = largeBytes
	}
	return options{
		Dir:           t.Dir,
		Bytes:         largest,
		ShortTimeouts: slices.Contains([]kind{election, restart, rolling, failover}, t.Row.Kind),
		Members:       t.Row.members(),
		Groups:        t.Row.Groups,
		Sleeps:        t.Row.Kind == sleeping,
		RoundTrip:     t.Row.RoundTrip,
		Forward:       t.Row.Kind == rolling || t.Row.Kind == calls,
		Session:       t.Row.Session,
		TLS:           t.Row.TLS,
		LeaseReads:    t.Row.Kind == leaseRead,
		WholeLog:      t.Row.Kind == restart,
		NoRateLimit:   t.Row.Kind == move && t.Row.Move != limitedMove && t.Row.Move != noMove,
		CountWrites:   t.Row.Move == noMove,
		Witness:       t.Row.Feature == withWitness || t.Row.Kind == witnessSize,
		Ours:          t.Ours,
	}
}

// duration returns how long a load is measured.
func (t task) duration() time.Duration { return time.Duration(t.Seconds * float64(time.Second)) }

func (t task) open(ctx context.Context, p peer, o options) (*cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return openCluster(ctx, p, o)
}

// steady measures commands or reads for a time.
func (t task) steady(ctx context.Context, p peer, s samples) error {
	c, err := t.open(ctx, p, t.options())
	if err != nil {
		return err
	}
	l := proposals(c, t.Row, t.Dir)
	if slices.Contains([]kind{leaderRead, followerRead, leaseRead}, t.Row.Kind) {
		if l, err = t.reads(c); err != nil {
			return err
		}
	}
	if t.Row.Kind == calls {
		if l.do, err = t.Row.callAt(c); err != nil {
			return err
		}
	}
	if err := t.measureLoad(l, s); err != nil {
		return err
	}
	if _, err := t.awaitEqual(ctx, c); err != nil {
		return err
	}
	return c.close()
}

// measureLoad runs a load for the time of the task.
func (t task) measureLoad(l *load, s samples) error {
	l.duration = t.duration()
	stop, err := t.profile()
	if err != nil {
		return err
	}
	if err := errors.Join(l.run(s), stop()); err != nil {
		return err
	}
	s.memory(peakMemory, "VmHWM")
	return nil
}

// awaitEqual waits until the replicas agree. Every cell calls it, because a fast but wrong result does not count.
// It returns the number of commands that each has applied.
func (t task) awaitEqual(ctx context.Context, c interface {
	states(context.Context) ([]state, error)
}) (uint64, error) {
	deadline, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		states, err := c.states(ctx)
		if err != nil {
			return 0, err
		}
		if !slices.ContainsFunc(states, func(s state) bool { return s != states[0] }) {
			return states[0].Commands, nil
		}
		if pause(deadline, time.Millisecond) != nil {
			return 0, fmt.Errorf("the replicas differ: %v", states)
		}
	}
}

// reads writes some commands, and then returns a load of reads.
func (t task) reads(c *cluster) (*load, error) {
	few := proposals(c, row{Bytes: t.Row.Bytes, Callers: 64}, t.Dir)
	few.count = 2000
	if err := few.run(samples{}); err != nil {
		return nil, err
	}
	l := proposals(c, t.Row, t.Dir)
	n := *c.leader.Load()
	if t.Row.Kind == followerRead {
		i, err := c.follower()
		if err != nil {
			return nil, err
		}
		n = c.nodes[i]
	}
	l.do = func(ctx context.Context, _ int, _ []byte) error { return n.ReadIndex(ctx) }
	return l, nil
}

// restart measures how long it takes three nodes to apply logs that another process
// has filled.
func (t task) restart(ctx context.Context, p peer, s samples) error {
	filling := t
	filling.Part = fillLogs
	cmd, err := filling.command(ctx)
	if err != nil {
		return err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("to fill the logs: %w", err)
	}
	o := t.options()
	o.Resume = true
	from := usageNow(t.Dir)
	c, err := t.open(ctx, p, o)
	if err != nil {
		return err
	}
	n, err := t.awaitEqual(ctx, c)
	if err != nil {
		return err
	}
	to := usageNow(t.Dir)
	if n < uint64(t.Row.Commands) {
		return fmt.Errorf("%d of %d commands were applied", n, t.Row.Commands)
	}
	s.add(applied, millis(to.at.Sub(from.at)))
	s.add(cpuMicros, micros(to.cpu-from.cpu)/float64(n))
	s.memory(peakMemory, "VmHWM")
	return c.close()
}

// fill writes the logs that a restart reads. It uses timeouts that survive the load, and repeats failed commands.
func (t task) fill(ctx context.Context, p peer) error {
	o := t.options()
	o.ShortTimeouts = false
	c, err := t.open(ctx, p, o)
	if err != nil {
		return err
	}
	for n := 0; n < t.Row.Commands; {
		l := proposals(c, t.Row, t.Dir)
		l.count = t.Row.Commands - n
		if err := l.run(samples{}); err != nil {
			return err
		}
		written, err := t.awaitEqual(ctx, c)
		if err != nil {
			return err
		}
		n = int(written)
	}
	return c.close()
}

// beside measures how concurrent large commands affect small ones.
func (t task) beside(ctx context.Context, p peer, s samples) error {
	c, err := t.open(ctx, p, t.options())
	if err != nil {
		return err
	}
	small, large := proposals(c, t.Row, t.Dir), proposals(c, row{Bytes: largeBytes, Callers: largeCallers}, t.Dir)
	small.duration = t.duration()
	large.duration = small.duration
	others, ended := samples{}, make(chan error, 1)
	go func() { ended <- large.run(others) }()
	if err := errors.Join(small.run(s), <-ended); err != nil {
		return err
	}
	s[largeRate] = others[rate]
	if failed := others[failures]; failed != nil {
		s[failures] = append(s[failures], failed...)
	}
	if _, err := t.awaitEqual(ctx, c); err != nil {
		return err
	}
	return c.close()
}

// lag measures the cost of a dead follower. It runs the same number of commands before and after the
// follower stops, and records the memory in use.
func (t task) lag(ctx context.Context, p peer, s samples) error {
	c, err := t.open(ctx, p, t.options())
	if err != nil {
		return err
	}
	runtime.GC()
	s.memory(idleMemory, "VmRSS")
	healthy, before := samples{}, proposals(c, t.Row, t.Dir)
	before.count = t.Row.Commands
	if err := before.run(healthy); err != nil {
		return err
	}
	s[healthyRate], s[healthyP99] = healthy[rate], healthy[p99]
	s.memory(healthyPeak, "VmHWM")
	if failed := healthy[failures]; failed != nil {
		s[failures] = failed
	}
	i, err := c.follower()
	if err != nil {
		return err
	}
	if err := c.closeNode(i); err != nil {
		return err
	}
	runtime.GC()
	resetErr := resetPeakMemory()
	after := proposals(c, t.Row, t.Dir)
	after.count = t.Row.Commands
	if err := after.run(s); err != nil {
		return err
	}
	if resetErr == nil {
		s.memory(peakMemory, "VmHWM")
	}
	if _, err := t.awaitEqual(ctx, c); err != nil {
		return err
	}
	return c.close()
}

func millis(d time.Duration) float64 { return float64(d) / 1e6 }
