package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/recovery"
)

func (f *fleet) createTable(ctx context.Context) error {
	shards, err := strconv.Atoi(f.args[1])
	if err != nil || shards < 1 {
		return failf(exitUsage, "SHARDS is %q: want a whole number, 1 or more", f.args[1])
	}
	table := object{"name": f.args[0], "shards": shards}
	if err := f.persist(ctx, f.request(http.MethodPost, "/tables", table)); err != nil {
		return err
	}
	return f.printf(table, "The table %q serves, with %s.", f.args[0], count(shards, "shard"))
}

func (f *fleet) dropTable(ctx context.Context) error {
	if err := f.dropTables(ctx, f.args); err != nil {
		return err
	}
	return f.printf(object{"name": f.args[0]}, "The table %q is dropped.", f.args[0])
}

// dropTables asks first. It drops only the tables of the first status, because a program may create one again at once.
func (f *fleet) dropTables(ctx context.Context, names []string) error {
	plan := []row{f.describe()}
	var requests []request
	var created []raft.Index
	for _, name := range names {
		i := slices.IndexFunc(f.status.Tables, func(t admin.FleetTable) bool { return t.Name == name })
		if i < 0 && f.status.Planner == "" {
			return failf(exitUnhealthy, "nothing is dropped: %s", f.status.Reason)
		} else if i < 0 {
			return fmt.Errorf("the fleet has no table %q, and nothing is dropped", name)
		}
		plan = append(plan, row{fmt.Sprintf("The table %q is dropped on all hosts, and ALL ITS DATA IS LOST.", name)})
		created = append(created, f.status.Tables[i].Created)
		requests = append(requests, f.request(http.MethodDelete, "/tables", object{"name": name, "created": f.status.Tables[i].Created}))
	}
	if err := f.confirm(plan, "drop "+count(len(names), "table")); err != nil {
		return err
	}
	err := f.persist(ctx, requests...)
	if err != nil { // a drop that has ended between two attempts leaves no table for the second
		isLeft := func(t admin.FleetTable) bool {
			return slices.Contains(names, t.Name) && slices.Contains(created, t.Created)
		}
		if s, _ := f.look(ctx); s.Planner != "" && !slices.ContainsFunc(s.Tables, isLeft) {
			return nil
		}
	}
	return err
}

// describe names the fleet for a question, because two fleets may have the same hosts and tables.
func (f *fleet) describe() row {
	return row{fmt.Sprintf("This is the fleet at %s, with the hosts %s.", f.hosts[f.first.Load()].host(), joinIDs(f.hostIDs()))}
}

func (f *fleet) hostIDs() (ids []raft.NodeID) {
	for _, h := range f.status.Hosts {
		ids = append(ids, h.ID)
	}
	return ids
}

func (f *fleet) pause(ctx context.Context) error {
	return f.setPaused(ctx, http.MethodPost, `The planner is paused. It replaces no dead host until "raftctl resume".`)
}

func (f *fleet) resume(ctx context.Context) error {
	return f.setPaused(ctx, http.MethodDelete, "The planner is at work.")
}

func (f *fleet) setPaused(ctx context.Context, method, success string) error {
	var answer object
	if err := f.ask(ctx, f.request(method, "/pause", nil), &answer); err != nil {
		return err
	}
	return f.printf(answer, "%s", success)
}

// retireHosts retires all at once, so that no replica moves to a host that is next.
func (f *fleet) retireHosts(ctx context.Context, ids []raft.NodeID) error {
	plan := []row{f.describe()}
	var requests []request
	for _, id := range ids {
		if !slices.Contains(f.hostIDs(), id) {
			return fmt.Errorf("the fleet has no host %q, and nothing is changed: the IDs of the hosts are %v", id, f.hostIDs())
		}
		plan = append(plan, row{fmt.Sprintf("All replicas of %s move to other hosts, and no host can join under this ID again.", id)})
		requests = append(requests, f.request(http.MethodPost, "/retire", object{"host": id}))
	}
	stays := func(h admin.FleetHost) bool { return h.State != "retiring" && h.State != "retired" }
	staying := slices.DeleteFunc(slices.Clone(f.status.Hosts), func(h admin.FleetHost) bool { return !stays(h) })
	if left := slices.DeleteFunc(slices.Clone(staying), func(h admin.FleetHost) bool { return slices.Contains(ids, h.ID) }); len(left) < 3 && len(staying)-len(left) > 1 { // some might retire, and the others wait
		return fmt.Errorf("only %s would be left, and nothing is changed: add hosts first, so that three stay", count(len(left), "host"))
	}
	if err := f.confirm(plan, "retire "+joinIDs(ids)); err != nil {
		return err
	}
	if err := f.persist(ctx, requests...); err != nil {
		return err
	}
	return f.printf(object{"retired": ids, "done": true}, "The fleet has retired %s, which may be turned off.", joinIDs(ids))
}

// awaitBalance begins its wait anew whenever the number of moves changes.
func (f *fleet) awaitBalance(ctx context.Context) error {
	s, changedAt, show := f.status, time.Now(), f.occasional()
	for !s.Settled && !s.Paused && time.Since(changedAt) < f.patience() && pause(ctx, roundPause) {
		show("Waiting: %s.", s.Reason)
		now, err := f.look(ctx)
		if err != nil {
			return err
		}
		if now.Planner != "" && now.MoveCount != s.MoveCount {
			changedAt = time.Now()
		}
		s = now
	}
	if s.Paused {
		return fmt.Errorf(`the planner is paused, so nothing moves: run "raftctl resume" (%s)`, cmp.Or(s.Reason, "nothing is left to do"))
	}
	if err := checkSettled(s); err != nil {
		return err
	}
	return f.printf(object{"done": true}, "The fleet has settled, so its hosts are balanced.")
}

// persist sends changes at once, and repeats each one that is not done yet for as long as the fleet gets on.
func (f *fleet) persist(ctx context.Context, requests ...request) error {
	defer f.watchProgress(ctx, func(ctx context.Context) string {
		s, _ := f.look(ctx) // the changes do not depend on it
		return workOf(s).describe(s)
	})()
	failures := make([]error, len(requests))
	err := recovery.Each(ctx, len(requests), len(requests), nil, func(ctx context.Context, i int) error {
		failures[i] = f.whileGettingOn(ctx, func() error { return f.ask(ctx, requests[i], new(object)) })
		return nil
	})
	return cmp.Or(errors.Join(failures...), err)
}

// whileGettingOn repeats a change until a whole attempt has left the work as it was. One move of a large replica may take longer.
func (f *fleet) whileGettingOn(ctx context.Context, change func() error) error {
	left, changedAt, hadPlanner := workOf(f.status), time.Now(), f.status.Planner != ""
	for earlier := error(nil); ; {
		err := change()
		if earlier != nil && isUnavailable(err) { // that this attempt has changed nothing says nothing of the last
			return earlier
		}
		if !hasWaited(err) || !pause(ctx, roundPause) {
			return err
		}
		earlier = err
		s, _ := f.look(ctx) // without an answer there is no planner
		switch now := workOf(s); {
		case s.Planner == "" && !hadPlanner:
			return err
		case s.Planner == "": // it changes when its host retires
		case now != left:
			left, changedAt = now, time.Now()
		case now.replicas == 0 || s.MoveCount == 0 || s.Paused || time.Since(changedAt) >= defaultWait:
			return err
		}
		hadPlanner = s.Planner != ""
	}
}

// work is what the changes that operators have asked for still need.
type work struct {
	replicas, shards int
	eventBytes       uint64
}

func workOf(s admin.FleetStatus) (w work) {
	for _, h := range s.Hosts {
		if h.State == "retiring" {
			w.replicas += h.Replicas
		}
	}
	for _, t := range s.Tables {
		switch t.State {
		case "creating", "restoring":
			w.shards += t.Shards - t.Healthy - t.Degraded - t.Unavailable - t.Lost
		case "dropping":
			w.eventBytes += t.EventBytes
		}
	}
	return w
}

func (w work) describe(s admin.FleetStatus) string {
	switch {
	case w.replicas > 0:
		return fmt.Sprintf("%s to move off retiring hosts (%s)", count(w.replicas, "replica"), s.Reason)
	case w.shards > 0 && s.Planner != "":
		return fmt.Sprintf("%s to found (%s)", count(w.shards, "shard"), s.Reason)
	case w.eventBytes > 0:
		return fmt.Sprintf("%s of events to deliver (%s)", describeBytes(w.eventBytes), s.Reason)
	default:
		return s.Reason
	}
}
