package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/recovery"
)

// replicaCommand is what "replica stop", "replica start" and "replica delete" differ in.
type replicaCommand struct {
	method, suffix, done string
	endsReplica          bool
}

func (c replicaCommand) run(t *tool, ctx context.Context) error {
	id := raft.NodeID(t.args[0])
	var wanted groupList
	if err := wanted.set(t.args[1]); err != nil {
		return failf(exitUsage, "the groups are %q: %w", t.args[1], err)
	}
	s, err := t.findHosts(ctx)
	if err != nil {
		return err
	}
	defer t.warnOfSkipped()
	host, answers := s.nodes[id]
	if !answers {
		return failf(exitUnreachable, "no address of -addr answers as host %q", id)
	}
	var groups []raft.GroupID
	for group, replicas := range s.replicas {
		if wanted.has(group) && slices.ContainsFunc(replicas, func(r replica) bool { return r.host == id }) {
			groups = append(groups, group)
		}
	}
	slices.Sort(groups)
	if c.method == http.MethodDelete && !t.force { // only -force deletes the last replica of a group
		if err := wanted.checkWithin(slices.Collect(maps.Keys(s.replicas)), "on these hosts"); err != nil {
			return fmt.Errorf("%w, and nothing is changed: if it is deleted already, leave it out, or accept that with -force", err)
		}
	}
	if c.method == http.MethodDelete && len(groups) == 0 { // the command may be a repetition, which completes the erasure
		if err := t.call(ctx, []node{host}, request{method: c.method, path: fmt.Sprint("/groups/", wanted[0][0], "?removed=true")}, new(object)); err != nil {
			return err
		}
		return t.printf(object{"id": id, "groups": []raft.GroupID{}}, "%s has no such replica.", id)
	}
	if err := c.check(t, s, wanted, groups); err != nil {
		return err
	}
	err = recovery.Each(ctx, len(groups), int(t.parallel), t.progress("replicas done"), func(ctx context.Context, i int) error {
		return t.call(ctx, []node{host}, request{method: c.method, path: fmt.Sprint("/groups/", groups[i], c.suffix)}, new(object))
	})
	if err != nil {
		return err
	}
	return t.printf(object{"id": id, "groups": groups}, c.done, id, describeGroups(groups))
}

// check refuses to end a replica that its group needs, and asks before a deletion.
func (c replicaCommand) check(t *tool, s survey, wanted groupList, groups []raft.GroupID) error {
	id := raft.NodeID(t.args[0])
	if c.method != http.MethodDelete {
		if err := wanted.checkWithin(groups, "on "+string(id)); err != nil {
			return err
		}
	}
	needed := slices.DeleteFunc(slices.Clone(groups), func(group raft.GroupID) bool { return canSpare(s.replicas[group], id) })
	if c.endsReplica && len(needed) > 0 && !t.force {
		return fmt.Errorf("without %s, no majority is known to run in %s, and nothing is changed: give -addr all hosts, or accept that with -force", id, describeGroups(needed))
	}
	if c.method != http.MethodDelete {
		return nil
	}
	plan := []row{{fmt.Sprintf("%s at %s deletes its log and its snapshots of %s.", id, s.nodes[id].host(), describeGroups(groups))}}
	if len(needed) > 0 {
		plan = append(plan, row{fmt.Sprintf("IT MAY HAVE THE LAST COPY OF ACKNOWLEDGED COMMANDS in %s.", describeGroups(needed))})
	}
	if split := slices.DeleteFunc(slices.Clone(groups), func(group raft.GroupID) bool { return len(clustersOf(s.replicas[group])) < 2 }); len(split) > 0 {
		plan = append(plan, row{fmt.Sprintf("There are several clusters in %s. Commands that only the one on %s has are lost.", describeGroups(split), id)})
	}
	return t.confirm(plan, "delete")
}

// canSpare reports whether a group has a leader, and a sound majority that runs without a host's replica. That majority may
// belong to another cluster.
func canSpare(replicas []replica, id raft.NodeID) bool {
	return slices.ContainsFunc(replicas, func(view replica) bool {
		running := 0
		for _, r := range replicas {
			if r.host != id && r.Leader != "" && r.Fingerprint == view.Fingerprint && slices.Contains(view.Voters, r.host) &&
				!health.GroupFindings(r.GroupStatus).Bars(finding.Moves) {
				running++
			}
		}
		return view.host == id && view.State == raft.GroupRemoved || view.Leader != "" && running > len(view.Voters)/2
	})
}
