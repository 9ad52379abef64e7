package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// groups measures commands in many groups. Each host is a process with its share of the callers. This process
// only leads them through the steps, so that all measure at the same time.
func (t task) groups(ctx context.Context, s samples) error {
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
	if _, err := t.awaitEqual(ctx, hs); err != nil {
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
		p, err := t.start(ctx, oneHost, i, hs.output)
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
	time.Sleep(warmUpFor(t.duration()))
	if err := hs.take(ctx, stepCollect, stepMeasure); err != nil {
		return err
	}
	from := usageNow(t.Dir)
	time.Sleep(t.duration())
	to := usageNow(t.Dir)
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
	var all load
	var perSecond, peak float64
	var terms uint64
	for _, a := range answers {
		m := a.Measured
		all.latencies[0].merge(m.Latencies)
		all.failed.Add(m.Failed)
		if m.Failed > 0 {
			err := errors.New(m.FirstError)
			all.firstErr.CompareAndSwap(nil, &err)
		}
		to.cpu += m.CPU
		to.mallocs += m.Mallocs
		perSecond += float64(m.Latencies.count()) / m.Duration.Seconds()
		peak += m.PeakMiB
		terms = max(terms, m.NewTerms) // each host sees the same elections
	}
	if perSecond > 0 {
		// A busy host takes a step late, so its own clock gives its rate.
		to.at = from.at.Add(time.Duration(float64(all.latencies[0].count()) / perSecond * float64(time.Second)))
	}
	s.add(peakMemory, peak)
	s.add(newTerms, float64(terms))
	return all.report(s, from, to)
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
