package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// loadHosts measures commands in many groups. Each host is a process with its share of the callers. This process
// only leads them through the steps, so that all measure at the same time.
//
// Latencies are those of all callers together. CPU, allocations and peak memory are sums over the hosts. The rate falls
// with the number of groups, because fewer commands share a round of messages.
func (t task) loadHosts(ctx context.Context, s samples) error {
	hs, err := t.startHosts(ctx)
	if err != nil {
		return err
	}
	defer hs.kill()
	if err := hs.found(ctx, t.Row.Groups); err != nil {
		return err
	}
	if err := t.measureHosts(ctx, hs, s); err != nil {
		return err
	}
	if err := awaitEqual(ctx, hs.states); err != nil {
		return err
	}
	return hs.take(ctx, stepClose)
}

// hosts are the processes of a cell.
type hosts struct {
	processes []*process
	output    chan nodeLine
	cancel    context.CancelFunc
}

func (t task) startHosts(ctx context.Context) (*hosts, error) {
	ctx, cancel := context.WithCancel(ctx)
	hs := &hosts{output: make(chan nodeLine, 64), cancel: cancel}
	for i := range t.Row.members() {
		p, err := t.start(ctx, steppedHost, i, hs.output)
		if err != nil {
			hs.kill()
			return nil, err
		}
		hs.processes = append(hs.processes, p)
	}
	return hs, nil
}

func (hs *hosts) kill() {
	hs.cancel()
	for _, p := range hs.processes {
		_ = p.Wait()
	}
}

// ask makes all hosts take a step, and returns their answers.
func (hs *hosts) ask(ctx context.Context, s step) ([]answer, error) {
	for i, p := range hs.processes {
		if _, err := fmt.Fprintln(p.input, s); err != nil {
			return nil, fmt.Errorf("host %d has ended before step %q: %w", i, s, err)
		}
	}
	answers := make([]answer, len(hs.processes))
	for left := len(answers); left > 0; {
		select {
		case line := <-hs.output:
			if line.node >= len(answers) {
				continue // it was killed
			}
			left--
			if line.what == lineEnded {
				return nil, fmt.Errorf("host %d has ended in step %q", line.node, s)
			}
			if err := json.Unmarshal([]byte(line.what), &answers[line.node]); err != nil {
				return nil, fmt.Errorf("host %d answers step %q with %q: %w", line.node, s, line.what, err)
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("a host does not finish step %q: %w", s, ctx.Err())
		}
	}
	return answers, nil
}

// take makes all hosts take steps. No host begins a step before all have finished the previous one.
func (hs *hosts) take(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if _, err := hs.ask(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// found creates the groups, and spreads their leaders.
func (hs *hosts) found(ctx context.Context, groups int) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := hs.take(ctx, stepOpen, stepCreate); err != nil {
		return err
	}
	return hs.spread(ctx, groups)
}

// spread returns once each group is led by the host that [row.homeOf] names.
func (hs *hosts) spread(ctx context.Context, groups int) error {
	for {
		answers, err := hs.ask(ctx, stepSpread)
		if err != nil {
			return err
		}
		led := 0
		for _, a := range answers {
			led += a.LedAtHome
		}
		if led == groups {
			return nil
		}
		if pause(ctx, groupHeartbeat) != nil {
			return fmt.Errorf("only %d of %d groups are led by the intended host", led, groups)
		}
	}
}

// measureHosts takes the steps of [load.run] on all hosts together.
func (t task) measureHosts(ctx context.Context, hs *hosts, s samples) error {
	if err := hs.take(ctx, stepLoad); err != nil {
		return err
	}
	time.Sleep(warmUpFor(t.Row.duration()))
	if err := hs.take(ctx, stepCollect, stepMeasure); err != nil {
		return err
	}
	from := usageNow()
	time.Sleep(t.Row.duration())
	to := usageNow()
	if err := hs.take(ctx, stepMeasured); err != nil {
		return err
	}
	answers, err := hs.ask(ctx, stepUnload)
	if err != nil {
		return err
	}
	return s.addHosts(answers, from, to)
}

// addHosts adds the figures of all hosts together. from and to supply the counters of the machine.
func (s samples) addHosts(answers []answer, from, to usage) error {
	var sum outcome
	var perSecond float64
	var peak uint64
	all := newHistogram()
	for _, a := range answers {
		m := a.Measured
		own := hdrhistogram.Import(m.Latencies)
		all.Merge(own)
		sum.Failed += m.Failed
		sum.FirstError = cmp.Or(sum.FirstError, m.FirstError)
		to.cpu += m.CPU
		to.mallocs += m.Mallocs
		perSecond += float64(own.TotalCount()) / m.Duration.Seconds()
		peak += m.PeakBytes
	}
	if perSecond > 0 {
		// A busy host takes a step late, so its own clock gives its rate.
		to.at = from.at.Add(time.Duration(float64(all.TotalCount()) / perSecond * float64(time.Second)))
	}
	s.add(peakMemory, peak)
	sum.Latencies = all.Export()
	return s.addLoad(sum, from, to)
}

// states returns a digest of each host's replicas.
func (hs *hosts) states(ctx context.Context) ([]state, error) {
	answers, err := hs.ask(ctx, stepState)
	var states []state
	for _, a := range answers {
		states = append(states, a.State)
	}
	return states, err
}
