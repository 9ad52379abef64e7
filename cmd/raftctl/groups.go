package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// defaultWait is how long -wait lasts without -timeout.
const defaultWait = 10 * time.Minute

// groupReport is the replica of a group that is worst off, with the members, the size and the load of the whole group.
type groupReport struct {
	raft.GroupStatus
	Host   raft.NodeID `json:"host"`
	Serves bool        `json:"serves"` // some replica knows a leader

	Transfers []health.Transfer `json:"transfers,omitempty"` // of all hosts, in place of those of this replica

	place int // in the overview of that host, which begins with the most urgent
}

func (r groupReport) describeSize() string {
	if r.SizeBytes == 0 {
		return "unknown"
	}
	return describeBytes(r.SizeBytes)
}

func (r groupReport) compareUrgency(other groupReport) int {
	return cmp.Or(cmp.Compare(health.Urgency(r.State), health.Urgency(other.State)), cmp.Compare(r.place, other.place))
}

// groupOrders are the values of -sort. A load below one call in a second counts as none.
var groupOrders = map[string]func(a, b groupReport) int{
	"load": func(a, b groupReport) int {
		return cmp.Compare(math.Floor(health.Load(b.GroupStatus)), math.Floor(health.Load(a.GroupStatus)))
	},
	"size": func(a, b groupReport) int {
		return cmp.Or(cmp.Compare(b.SizeBytes, a.SizeBytes), cmp.Compare(b.LogBytes, a.LogBytes))
	},
	"voters": func(a, b groupReport) int { return cmp.Compare(len(a.Voters), len(b.Voters)) },
	"group":  func(a, b groupReport) int { return 0 },
}

// groupsLook is one look at all groups.
type groupsLook struct {
	reports   []groupReport
	transfers []health.Transfer
	problems  []string
	spares    []raft.NodeID
	absent    []raft.NodeID
}

// patience returns how long a command waits until all is well.
func (t *tool) patience() time.Duration {
	if t.given["timeout"] {
		return t.timeout
	}
	return defaultWait
}

func (t *tool) groups(ctx context.Context) error {
	look, err := t.lookAtGroups(ctx)
	show := t.occasional()
	for end := time.Now().Add(t.patience()); t.wait && (isUnavailable(err) || len(look.problems) > 0) && time.Now().Before(end) && pause(ctx, roundPause); {
		show("Waiting: %s.", cmp.Or(strings.Join(look.problems, "; "), "no host answers"))
		look, err = t.lookAtGroups(ctx)
	}
	if len(t.usable()) > 0 {
		defer t.warnOfSkipped()
	}
	if err != nil {
		return err
	}
	if len(look.absent) > 0 && len(t.usable()) == len(t.all) {
		t.warnf("the hosts %v are voters, and are not in -addr. Their replicas, and groups that only they have, are not looked at.", look.absent)
	}
	if err := t.printGroups(look); err != nil || len(look.problems) == 0 {
		return err
	}
	return exitError{errors.New(strings.Join(look.problems, "; ")), exitUnhealthy}
}

func (t *tool) lookAtGroups(ctx context.Context) (look groupsLook, err error) {
	if err := t.findNodes(ctx); err != nil {
		return look, err
	}
	s, err := t.surveyHosts(ctx)
	if err != nil {
		return look, err
	}
	if len(t.usable()) < len(t.all) {
		look.problems = append(look.problems, "not all addresses answer")
	}
	for _, o := range s.overviews {
		if s.isSpare(o) {
			look.spares = append(look.spares, o.Status.ID)
		} else if t.isUnready(o) {
			look.problems = append(look.problems, fmt.Sprintf(`%s is not ready (see "%s")`, o.Status.ID, suggest("status", []string{string(o.Status.ID)})))
		}
	}
	if err := t.only.checkWithin(slices.Collect(maps.Keys(s.replicas)), "on these hosts"); err != nil {
		look.problems = append(look.problems, err.Error())
	}
	look.absent = s.absent()
	look.transfers = health.Distinct(health.TransfersOfHosts(s.overviews...))
	look.reports = t.groupReports(s, look.transfers)
	if len(look.reports) > 0 && health.IsTroubled(look.reports[0].GroupStatus) {
		look.problems = append(look.problems, "not all groups are healthy")
	}
	var split, few []raft.GroupID
	for _, r := range look.reports {
		if uint64(len(r.Voters)) < t.voters {
			few = append(few, r.Group)
		}
		if slices.Contains(r.Causes, raft.CauseOtherCluster) {
			split = append(split, r.Group)
		}
	}
	if slices.Sort(split); len(split) > 0 {
		look.problems = append(look.problems, "different clusters have the same number in "+describeGroups(split))
	}
	if slices.Sort(few); len(few) > 0 {
		look.problems = append(look.problems, fmt.Sprintf("there are fewer than %d voters in %s", t.voters, describeGroups(few)))
	}
	return look, nil
}

// isUnready leaves it to the states of the groups, if a group that is left out is troubled on the host.
func (t *tool) isUnready(o raft.HostOverview) bool {
	isExcused := slices.ContainsFunc(o.Groups, func(g raft.GroupStatus) bool { return !t.selects(g.Group) && health.IsTroubled(g) })
	return o.Readiness.Err() != nil && (!isExcused || hasStopped(o))
}

// groupReports returns a report for each selected group, the most urgent first.
func (t *tool) groupReports(s survey, transfers []health.Transfer) []groupReport {
	worst := map[raft.GroupID]groupReport{}
	for _, o := range s.overviews {
		for place, g := range o.Groups {
			r := groupReport{GroupStatus: g, Host: o.Status.ID}
			if health.IsTroubled(g) {
				r.place = place
			}
			if known, ok := worst[g.Group]; t.selects(g.Group) && (!ok || r.compareUrgency(known) < 0) {
				worst[g.Group] = r
			}
		}
	}
	for _, transfer := range transfers {
		if r, ok := worst[transfer.Group]; ok {
			r.Transfers = append(r.Transfers, transfer)
			worst[transfer.Group] = r
		}
	}
	reports := slices.Collect(maps.Values(worst))
	for i := range reports {
		reports[i].sumUp(s.replicas[reports[i].Group])
	}
	order := groupOrders[strings.ToLower(t.order)]
	slices.SortFunc(reports, func(a, b groupReport) int {
		return cmp.Or(a.compareUrgency(b), order(a, b), cmp.Compare(a.Group, b.Group))
	})
	return reports
}

// sumUp adds what the other replicas of the group know.
func (r *groupReport) sumUp(replicas []replica) {
	r.ReadsPerSecond = 0
	for _, other := range replicas {
		r.ReadsPerSecond = math.Round(100*(r.ReadsPerSecond+other.ReadsPerSecond)) / 100
		r.EntriesPerSecond, r.Serves = max(r.EntriesPerSecond, other.EntriesPerSecond), r.Serves || other.Leader != ""
		if other.Leader == other.host {
			r.Voters, r.Learners = other.Voters, other.Learners
			r.SizeBytes, r.SnapshotBytes, r.LogBytes = other.SizeBytes, other.SnapshotBytes, other.LogBytes
			r.Witness = other.Witness
		}
		r.addCopies(other.GroupStatus)
	}
	if clusters := clustersOf(replicas); len(clusters) > 1 {
		r.Reason = fmt.Sprintf(`%d different clusters have this number, on %s: keep one, and see "raftctl help replica delete"`, len(clusters), describeSides(clusters))
		if !slices.Contains(r.Causes, raft.CauseOtherCluster) {
			r.Causes = append(slices.Clip(r.Causes), raft.CauseOtherCluster)
		}
		if !health.IsTroubled(r.GroupStatus) {
			r.State = raft.GroupDegraded
		}
	}
}
