package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/placement"
)

// Each host asks all others for their overviews, and so gets the same plan from package placement. Its executor reaches only
// this host, and makes the moves that fall to it. So there is no coordinator, and "raftctl rebalance" would make the same moves.

const (
	defaultGroups = 64 // numbered from 1
	replicas      = 3

	// rosterGroup has a replica on every host. So its members are the list of hosts, with their HTTP addresses as metadata.
	rosterGroup raft.GroupID = 1

	placeInterval = 500 * time.Millisecond
	idleInterval  = 10 * time.Second // while all groups are in their places, and the roster stays the same
	parallelMoves = 8
)

func groupOf(key string, groups int) raft.GroupID {
	return 1 + raft.GroupID(crc32.ChecksumIEEE([]byte(key))%uint32(groups))
}

// roster returns the status of that group, or the zero value.
func (s *server) roster() raft.Status {
	if node, ok := s.host.Node(rosterGroup); ok {
		return node.Status()
	}
	return raft.Status{}
}

// place moves and deletes replicas. While all are in their places it wakes no group.
func (s *server) place(ctx context.Context) {
	var settledAt time.Time
	var settledFor raft.Index
	for pause(ctx, placeInterval) {
		roster := s.roster()
		if roster.Leader == "" || s.checkCount() != nil || roster.ConfigurationIndex == settledFor && time.Since(settledAt) < idleInterval && s.host.Status().Stopped == 0 {
			continue
		}
		if err := s.placeOnce(ctx, roster.Members); err != nil {
			s.log.Debug("postpone moves", "because", err)
		} else {
			settledAt, settledFor = time.Now(), roster.ConfigurationIndex
		}
	}
}

var errUnsettled = errors.New("replicas are moving")

// placeOnce returns nil if nothing is left to do.
func (s *server) placeOnce(ctx context.Context, roster []raft.Member) error {
	hosts, err := s.overviews(ctx, roster)
	if err != nil {
		return err
	}
	goal, isChanging := placement.Goal{Voters: replicas, Balance: true}, false
	for _, o := range hosts {
		for _, g := range o.Groups {
			gone := slices.DeleteFunc(slices.Clone(g.Voters), isIn(roster))
			isChanging = isChanging || g.Leader == o.Status.ID && (g.Changing || g.Promoting != "" && len(gone) == 0)
			goal.Retire = slices.Compact(slices.Sorted(slices.Values(append(goal.Retire, gone...))))
		}
	}
	plan := placement.Plan(hosts, goal)
	isFinal := !isChanging && len(plan.Moves) == 0 && !slices.ContainsFunc(plan.Obstacles, func(f placement.Finding) bool { return f.Passes })
	if isFinal {
		s.undoCreations(ctx, hosts)
	} else if isChanging { // other hosts are in the middle of their part of an earlier plan
		plan.Moves = nil
	}
	here := placement.Local{Host: s.host, Delete: s.deleteReplica}
	executor := placement.Executor{Hosts: map[raft.NodeID]placement.Host{s.id: here}, Parallel: parallelMoves}
	for _, failure := range executor.Round(ctx, hosts, plan) {
		s.log.Debug("leave a move or a deletion", "group", failure.Group, "because", failure.Err)
	}
	if !isFinal || len(plan.Leftovers) > 0 {
		return errUnsettled
	}
	return nil
}

func isIn(members []raft.Member) func(raft.NodeID) bool {
	return func(id raft.NodeID) bool {
		return slices.ContainsFunc(members, func(m raft.Member) bool { return m.ID == id })
	}
}

// overviews returns those of all hosts, with the groups that move. It fails while one is down, or is drained for an operator's job.
func (s *server) overviews(ctx context.Context, roster []raft.Member) ([]raft.HostOverview, error) {
	hosts := make([]raft.HostOverview, len(roster))
	for i, m := range roster {
		var ok bool
		if hosts[i], ok = s.overviewOf(ctx, m); !ok || hosts[i].Status.Draining {
			return nil, fmt.Errorf("%s does not answer, or is draining", m.ID)
		}
		hosts[i].Groups = slices.DeleteFunc(hosts[i].Groups, func(g raft.GroupStatus) bool { return g.Group == rosterGroup || g.Group > raft.GroupID(s.groups) })
	}
	return hosts, nil
}

// deleteReplica also frees the values.
func (s *server) deleteReplica(ctx context.Context, group raft.GroupID) error {
	state := s.shards[group].Load()
	err := s.host.Delete(ctx, group)
	if err == nil {
		s.shards[group].CompareAndSwap(state, nil)
	}
	return err
}

// undoCreations deletes the empty replicas that createGroups has begun on a wiped founder, in groups that have left it.
func (s *server) undoCreations(ctx context.Context, hosts []raft.HostOverview) {
	for _, o := range hosts {
		for _, g := range o.Groups {
			node, ok := s.host.Node(g.Group)
			if !ok || g.Leader != o.Status.ID || slices.Contains(g.Voters, s.id) || slices.Contains(g.Learners, s.id) {
				continue
			}
			if err := s.deleteIfEmpty(ctx, g.Group, node); err != nil {
				s.log.Debug("postpone a deletion", "group", g.Group, "because", err)
			}
		}
	}
}

// deleteIfEmpty looks at the replica again once it has stopped, because its group may be adding this host by now.
func (s *server) deleteIfEmpty(ctx context.Context, group raft.GroupID, node *raft.Node) error {
	if status := node.Status(); status.LastIndex > 0 || !slices.Contains(status.Causes, raft.CauseNotAdmitted) {
		return nil
	}
	if err := node.Stop(ctx); err != nil {
		return err
	}
	if node.Status().LastIndex > 0 {
		_, err := s.host.Create(ctx, group, nil)
		return err
	}
	return s.deleteReplica(ctx, group)
}

// pause waits for d, and reports false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
