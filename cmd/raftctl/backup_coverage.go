package main

import (
	"context"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/proto/finding"
)

// completeTimeout is how long a set waits for hosts that cannot tell yet whether they have all their replicas, as after a start.
const completeTimeout = 10 * time.Second

// askAllGroups is surveyHosts for a set of backups. isComplete is false if a host that answers may lack replicas.
func (t *tool) askAllGroups(ctx context.Context) (s survey, isComplete bool, err error) {
	s, err = t.surveyHosts(ctx)
	for end := time.Now().Add(completeTimeout); err == nil && t.only == nil && len(s.incomplete()) > 0 && time.Now().Before(end) && pause(ctx, roundPause); {
		s, err = t.surveyHosts(ctx)
	}
	if err == nil {
		err = s.checkDistinct()
	}
	if err != nil {
		return s, false, err
	}
	absent, incomplete := s.absent(), s.incomplete()
	unasked := s.unasked()
	// A list that lacks some hosts may also lack one that none of these knows.
	hidden := len(absent) + min(1, len(unasked))
	isUnexplained := func(id raft.NodeID) bool { return len(absent) == 0 && !s.missesReplica(id) } // so the group is on unknown hosts
	switch {
	case t.only != nil:
		incomplete = nil
	case t.force:
	case s.mayHideGroup(len(absent)):
		return s, false, failf(exitUnhealthy, "the hosts %v do not answer or are not in -addr, and may have groups that no other host has: accept that with -force", absent)
	case s.mayHideGroup(len(absent)+len(incomplete)) || slices.ContainsFunc(incomplete, isUnexplained):
		return s, false, failf(exitUnhealthy, `the hosts %v may lack replicas (see "raftctl status"), and so the set may lack groups: `+
			"give -addr all hosts, or accept that with -force", incomplete)
	case s.mayHideGroup(hidden):
		return s, false, failf(exitUnhealthy, "the hosts %v seem to run but cannot be asked, so the set may lack groups: give -addr all hosts, or accept that with -force", unasked)
	}
	if len(absent) > 0 {
		t.warnf("the hosts %v do not answer or are not in -addr. The set lacks any group that only they have.", absent)
	}
	if len(incomplete) > 0 {
		t.warnf("the hosts %v may lack replicas. The set lacks any group that no other host has.", incomplete)
	}
	return s, len(incomplete) == 0 && (t.only != nil || !s.mayHideGroup(hidden)), nil
}

// incomplete returns the hosts that answer, and may lack replicas on which groups count.
func (s survey) incomplete() (ids []raft.NodeID) {
	fails := func(c raft.Check) bool { return c.Name == finding.HostCheck && c.Failure != "" }
	for _, o := range s.overviews {
		if !o.KnowsReplicas && slices.ContainsFunc(o.Readiness, fails) || s.missesReplica(o.Status.ID) {
			ids = append(ids, o.Status.ID)
		}
	}
	return ids
}

// missesReplica reports whether a leader has a host as a voter that has no replica of its group.
func (s survey) missesReplica(id raft.NodeID) bool {
	for _, replicas := range s.replicas {
		if slices.ContainsFunc(replicas, func(r replica) bool { return r.Leader == r.host && slices.Contains(r.Voters, id) }) &&
			!slices.ContainsFunc(replicas, func(r replica) bool { return r.host == id }) {
			return true
		}
	}
	return false
}

// mayHideGroup reports whether so many hosts could have all replicas of a group, if that has as few voters as some known one.
func (s survey) mayHideGroup(hosts int) bool {
	for _, replicas := range s.replicas {
		if slices.ContainsFunc(replicas, func(r replica) bool { return r.isMember() && len(r.Voters) > 0 && len(r.Voters) <= hosts }) {
			return true
		}
	}
	return false
}
