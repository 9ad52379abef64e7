package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/placement"
)

// maxNotes bounds the moves and the waits in a status.
const maxNotes = 100

// Outline returns the status that the catalog alone can give.
func Outline(c *catalog.State) admin.FleetStatus {
	status := admin.FleetStatus{Paused: c.Paused, Hosts: []admin.FleetHost{}, Tables: []admin.FleetTable{}}
	for _, id := range slices.Sorted(maps.Keys(c.Hosts)) {
		status.Hosts = append(status.Hosts, admin.FleetHost{ID: id, Address: c.Hosts[id].Address, State: stateOf(c.Hosts[id].Stage, "unknown")})
	}
	for _, name := range slices.Sorted(maps.Keys(c.Tables)) {
		status.Tables = append(status.Tables, admin.FleetTable{Name: name, Created: c.Tables[name].Created, State: c.Tables[name].Stage.String(), Shards: len(c.Tables[name].Shards)})
	}
	return status
}

func stateOf(stage catalog.HostStage, serving string) string {
	return [...]string{catalog.Serving: serving, catalog.Retiring: "retiring", catalog.Retired: "retired"}[stage]
}

func (s *step) describe() {
	s.Status = Outline(s.Catalog)
	s.Status.Planner, s.Status.Hosts = s.Leader.ID, nil
	for _, h := range s.hosts {
		s.Status.Hosts = append(s.Status.Hosts, s.describeHost(h))
	}
	failures, moves := map[raft.GroupID]error{}, map[raft.GroupID]placement.Move{}
	for _, f := range s.Failures {
		failures[f.Group] = f.Err
	}
	for _, l := range s.Round.Leftovers {
		moves[l.Group] = placement.Move{From: l.Host, Reason: "its old replica is deleted"}
	}
	for _, m := range s.Round.Moves {
		moves[m.Group] = m
	}
	var urgent, waits []admin.FleetNote
	for _, u := range s.unknown { // first, because a backup must find them among the few that are listed
		urgent = append(urgent, admin.FleetNote{Group: u.group, Reason: fmt.Sprintf("%s has a replica that the catalog does not know, and keeps it", u.host)})
	}
	table := 0
	for _, g := range s.shards {
		if s.Status.Tables[table].Name != g.place.Table {
			table++
		}
		note := admin.FleetNote{Group: g.Group, Table: g.place.Table, Shard: g.place.Shard}
		trouble := s.judge(g, &s.Status.Tables[table])
		move, isMoving := moves[g.Group]
		if !isMoving && g.leader != nil && g.leader.Promoting != "" {
			move, isMoving = placement.Move{To: raft.Member{ID: g.leader.Promoting}, Reason: "its new replica is catching up"}, true
		}
		switch {
		case g.IsActive && g.leader == nil:
			note.Reason = trouble
			if g.stage == catalog.Dropping {
				note.Reason = cmp.Or(g.wait, trouble)
			}
			urgent = append(urgent, note)
		case isMoving:
			if note.From, note.To, note.Reason = move.From, move.To.ID, move.Reason; failures[g.Group] != nil {
				note.Reason += "; the last attempt has failed: " + firstLine(failures[g.Group].Error())
			}
			s.Status.Moves = append(s.Status.Moves, note)
		case g.wait != "" || trouble != "":
			note.Reason = cmp.Or(g.wait, trouble)
			waits = append(waits, note)
		}
	}
	s.Status.Waits = append(urgent, waits...)
	s.Status.MoveCount, s.Status.WaitCount = len(s.Status.Moves), len(s.Status.Waits)
	s.Status.Moves, s.Status.Waits = slices.Clone(s.Status.Moves[:min(maxNotes, s.Status.MoveCount)]), slices.Clone(s.Status.Waits[:min(maxNotes, s.Status.WaitCount)])
	s.Status.Reason = s.verdict(len(urgent) > 0)
	s.Status.Settled = s.Status.Reason == ""
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

func (s *step) describeHost(h *host) admin.FleetHost {
	d := admin.FleetHost{ID: h.id, Address: h.Address, Zone: h.zone(), Votes: h.role != 0 && h.role != raft.Learner, Replicas: h.replicas, Leaders: h.leads}
	switch {
	case h.isUp():
		d.State, d.Trouble = "up", h.report.Trouble
		if !h.hasCatalog {
			d.Trouble = cmp.Or(d.Trouble, "it does not follow the catalog")
		}
	case h.Stage != catalog.Retired:
		d.State, d.SilentFor, d.Trouble = "silent", h.silentFor, cmp.Or(s.Silences[h.id], "it has not joined the catalog")
		if h.isDead {
			d.State = "dead"
		}
	}
	d.State = stateOf(h.Stage, d.State)
	return d
}

// judge counts a shard in its table, and returns what is wrong with it.
func (s *step) judge(g *shard, t *admin.FleetTable) (trouble string) {
	isSilent := func(h *host) bool { return !h.isUp() && h.Stage != catalog.Retired }
	switch members := s.hostsOf(g.members()); {
	case !g.IsActive:
		return ""
	case g.leader == nil && !g.mayHaveData() && !slices.ContainsFunc(members, isSilent):
		t.Lost++
		return fmt.Sprintf("it is lost, because none of %v has its data: restore the table, or drop it", g.Hosts)
	case g.leader == nil:
		t.Unavailable++
		for _, r := range g.replicas {
			if silence := s.Silences[r.Leader]; silence != "" {
				return fmt.Sprintf("its leader %s gives the planner no report: %s", r.Leader, silence)
			}
		}
		return fmt.Sprintf("it has no leader: a majority of %v must run with its data", g.Hosts)
	}
	t.EventBytes += g.leader.EventBytes
	for _, h := range s.hostsOf(g.leader.Voters) {
		switch r := g.replicaOn(h.id); {
		case !h.isUp() && s.isStorm:
			trouble = fmt.Sprintf("%s is silent, and so are over a third of the hosts", h.id)
		case !h.isUp():
			trouble = fmt.Sprintf("%s is silent, and is replaced after %v", h.id, s.DeadAfter)
		case r == nil:
			trouble = cmp.Or(trouble, fmt.Sprintf("%s lacks its replica", h.id))
		case r.State != raft.GroupHealthy:
			trouble = cmp.Or(trouble, fmt.Sprintf("its replica on %s is %s: %s", h.id, r.State, firstLine(r.Reason)))
		case r.IsDamaged:
			trouble = cmp.Or(trouble, fmt.Sprintf("its replica on %s is in a damaged database", h.id))
		}
	}
	if len(g.leader.Voters) < s.wanted() {
		trouble = cmp.Or(trouble, fmt.Sprintf("it has %d of %d voters", len(g.leader.Voters), s.wanted()))
	}
	if trouble == "" {
		t.Healthy++
	} else {
		t.Degraded++
	}
	return trouble
}

// verdict returns the most urgent reason why the fleet is not settled, or "".
func (s *step) verdict(hasUrgentWait bool) string {
	switch {
	case len(s.Leader.OtherCluster) > 0:
		return fmt.Sprintf("%v have the catalog of another cluster, so there may be two fleets with one name: keep one", s.Leader.OtherCluster)
	case hasUrgentWait:
		return Explain(s.Status.Waits[0])
	case s.isStorm:
		return "over a third of the hosts are silent, so only a host that retires is replaced"
	case s.Status.MoveCount > 0:
		return fmt.Sprintf("%d shards are changing their replicas, such as %s", s.Status.MoveCount, Explain(s.Status.Moves[0]))
	}
	for _, h := range s.Status.Hosts {
		switch {
		case h.State == "dead" && h.Replicas == 0:
			return fmt.Sprintf("%s is dead, and its replicas are replaced: start it, or retire it", h.ID)
		case h.Trouble != "" && h.State != "retiring" && (h.State != "dead" || s.Status.WaitCount == 0):
			return fmt.Sprintf("%s is %s: %s", h.ID, h.State, h.Trouble)
		}
	}
	if s.Status.WaitCount > 0 {
		return Explain(s.Status.Waits[0])
	}
	for _, t := range s.Status.Tables {
		if t.State != catalog.Active.String() {
			return fmt.Sprintf("table %q is %s", t.Name, t.State)
		}
	}
	switch i := slices.IndexFunc(s.hosts, func(h *host) bool { return h.Stage == catalog.Retiring }); {
	case s.Catalog.Paused:
		return "the fleet is paused"
	case len(s.Roles) > 0 || s.Leader.Joint:
		return "the voters of the catalog are changing"
	case i >= 0:
		return fmt.Sprintf("%s is retiring", s.hosts[i].id)
	case s.Command.HasPlan():
		return "the catalog is recording a change"
	default:
		return ""
	}
}

// Explain returns a note as a sentence.
func Explain(n admin.FleetNote) string {
	if n.Table == "" {
		return fmt.Sprintf("group %d: %s", n.Group, n.Reason)
	}
	return fmt.Sprintf("shard %d of table %q: %s", n.Shard, n.Table, n.Reason)
}
