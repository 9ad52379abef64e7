package main

import (
	"context"
	"sync/atomic"
)

// groupLoad is a host's share of the callers. If they belong on the leader, every host has all callers, and lets those
// run whose group it leads. So the callers follow a leader that moves, and no library has to forward commands.
type groupLoad struct {
	load
	groups []loadedGroup
	stop   func() error // stops the callers, and waits for them
}

// loadedGroup is a replica, and the gate of its callers.
type loadedGroup struct {
	replica
	gate atomic.Pointer[chan struct{}] // nil: open
}

// startGroupLoad starts the callers of a row, and deals them out to the groups in turn.
func startGroupLoad(replicas []replica, r row, host int) *groupLoad {
	l := &groupLoad{bytes: r.Bytes, groups: make([]loadedGroup, len(replicas))}
	for i := range l.groups {
		l.groups[i].replica = replicas[i]
	}
	var groupOf []*loadedGroup
	for caller := range r.Callers {
		if r.runsOn(host, caller) {
			groupOf = append(groupOf, &l.groups[caller%len(l.groups)])
		}
	}
	l.callers = len(groupOf)
	if r.On != onFollower && r.On != onAll {
		l.await = func(caller int) { groupOf[caller].awaitOpen() }
	}
	l.do = func(ctx context.Context, caller int, command []byte) error {
		return groupOf[caller].Propose(ctx, command)
	}
	if r.Kind == calls {
		l.do = withDeadline(l.do)
	}
	l.retry = func(ctx context.Context) { _ = pause(ctx, groupHeartbeat) } // until the gate is up to date

	l.followLeaders()
	_, finish := l.begin()
	following, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for pause(following, groupHeartbeat) == nil {
			l.followLeaders()
		}
	}()
	l.stop = func() error {
		l.stage.Store(stopping)
		cancel()
		<-ended
		for i := range l.groups {
			l.groups[i].setOpen(true)
		}
		return finish()
	}
	return l
}

// followLeaders opens the gates of the groups that this host leads, and shuts the others.
func (l *groupLoad) followLeaders() {
	for i := range l.groups {
		l.groups[i].setOpen(l.groups[i].Leads())
	}
}

// setOpen is called by one goroutine at a time.
func (g *loadedGroup) setOpen(open bool) {
	switch gate := g.gate.Load(); {
	case open && gate != nil:
		g.gate.Store(nil)
		close(*gate)
	case !open && gate == nil:
		g.gate.Store(new(make(chan struct{})))
	}
}

func (g *loadedGroup) awaitOpen() {
	if gate := g.gate.Load(); gate != nil {
		<-*gate
	}
}
