package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"
)

// creationLimit is how long a library gets to create the groups of a row. One that takes longer has no other figures.
const creationLimit = 100 * time.Second

// uptime is how long the hosts have run one group when they create the others. On empty hosts of this library, new groups
// would first wait for about four election timeouts.
const uptime = 8 * groupElectionTimeout

// sleep measures groups that are idle most of the time: their creation, their cost, and how they wake.
func (t task) sleep(ctx context.Context, s samples) error {
	hs, err := t.startHosts(ctx)
	if err != nil {
		return err
	}
	defer hs.kill()
	if err := hs.take(ctx, stepOpen, stepBegin); err != nil {
		return err
	}
	if err := pause(ctx, uptime); err != nil {
		return err
	}
	creating, cancel := context.WithTimeout(ctx, creationLimit)
	defer cancel()
	switch err := hs.timeWrites(creating, stepFound, time.Now(), s, createTime); {
	case errors.Is(err, context.DeadlineExceeded) && t.Peer != ours:
		s.add(gaveUp, creationLimit)
		return nil
	case err != nil:
		return err
	}
	if err := hs.spread(ctx, t.Row.Groups); err != nil {
		return err
	}
	if err := t.measureIdle(ctx, hs, s); err != nil {
		return err
	}
	if err := t.measureWaking(ctx, hs, s); err != nil {
		return err
	}
	return awaitEqual(ctx, hs.states)
}

// timeWrites has the hosts take a step that writes to every group, and adds the time until the last write.
func (hs *hosts) timeWrites(ctx context.Context, writing step, began time.Time, s samples, u unit) error {
	answers, err := hs.ask(ctx, writing)
	if err != nil {
		return err
	}
	var took time.Duration
	for _, a := range answers {
		took = max(took, a.WroteAt.Sub(began))
	}
	s.add(u, took)
	return nil
}

// measureIdle adds the costs of sleeping groups. Each figure is that of the host where it is highest.
func (t task) measureIdle(ctx context.Context, hs *hosts, s samples) error {
	if err := hs.take(ctx, stepRest, stepWeigh); err != nil {
		return err
	}
	answers, err := hs.ask(ctx, stepIdle)
	if err != nil {
		return err
	}
	for u := range answers[0].Samples {
		var highest float64
		for _, a := range answers {
			highest = max(highest, a.Samples[u][0])
		}
		s.add(u, highest)
	}
	return nil
}

// measureWaking writes to some sleeping groups. Once they sleep again it kills a host, and writes to all.
func (t task) measureWaking(ctx context.Context, hs *hosts, s samples) error {
	answers, err := hs.ask(ctx, stepWake)
	if err != nil {
		return err
	}
	maps.Copy(s, answers[0].Samples)
	if err := hs.spread(ctx, t.Row.Groups); err != nil {
		return err
	}
	if err := awaitEqual(ctx, hs.states); err != nil {
		return err
	}
	if err := hs.take(ctx, stepRest); err != nil {
		return err
	}
	victim, killedAt := hs.processes[t.Row.victim()], time.Now()
	if err := victim.Process.Kill(); err != nil {
		return fmt.Errorf("cannot kill a host: %w", err)
	}
	defer func() { _ = victim.Wait() }() // it reports the kill
	hs.processes = hs.processes[:t.Row.victim()]
	return hs.timeWrites(ctx, stepSurvive, killedAt, s, recoverTime)
}

// victim returns the host that is killed, which is the last.
func (r row) victim() int { return r.members() - 1 }
