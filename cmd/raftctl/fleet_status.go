package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/raft/raft/admin"
)

func (t *tool) fleetStatus(ctx context.Context) error {
	look := func() (admin.FleetStatus, error) {
		if err := t.findNodes(ctx); err != nil {
			return admin.FleetStatus{}, err
		}
		f, err := t.askFleet(ctx)
		if err != nil {
			return admin.FleetStatus{}, err
		}
		return f.status, nil
	}
	s, err := look()
	show := t.occasional()
	for end := time.Now().Add(t.patience()); t.wait && (isUnavailable(err) || err == nil && !s.Settled) && time.Now().Before(end) && pause(ctx, roundPause); {
		show("Waiting: %s.", cmp.Or(s.Reason, "no host answers"))
		s, err = look()
	}
	if len(t.usable()) > 0 {
		defer t.warnOfSkipped()
	}
	if err != nil {
		return err
	}
	if t.output != "json" {
		for _, rows := range [][]row{fleetHostRows(s), fleetTableRows(s), noteRows("MOVE", s.Moves, s.MoveCount), noteRows("WAIT", s.Waits, s.WaitCount)} {
			if len(rows) > 1 {
				err = cmp.Or(err, printRows(t.stdout, append(rows, nil)))
			}
		}
	}
	return cmp.Or(err, t.printf(s, "%s", describePlanner(s)), checkSettled(s))
}

func checkSettled(s admin.FleetStatus) error {
	if s.Settled {
		return nil
	}
	return failf(exitUnhealthy, "the fleet has not settled: %s", s.Reason)
}

func describePlanner(s admin.FleetStatus) string {
	switch {
	case s.Planner == "":
		return "No planner answers, so this is from a copy of the catalog."
	case s.Paused:
		return fmt.Sprintf("The planner is %s, and it is paused.", s.Planner)
	case s.Settled:
		return fmt.Sprintf("The planner is %s, and the fleet has settled.", s.Planner)
	default:
		return fmt.Sprintf("The planner is %s.", s.Planner)
	}
}

// withCounts appends what only a planner knows.
func withCounts(s admin.FleetStatus, r row, counts ...any) row {
	for _, n := range counts {
		if s.Planner == "" {
			n = ""
		}
		r = append(r, n)
	}
	return r
}

func fleetHostRows(s admin.FleetStatus) []row {
	rows := []row{{"HOST", "ADDRESS", "ZONE", "STATE", "VOTES", "REPLICAS", "LEADERS", "TROUBLE"}}
	for _, h := range s.Hosts {
		state := h.State
		if h.SilentFor > 0 {
			state += fmt.Sprintf(" (no answer for %v)", h.SilentFor.Round(time.Second))
		}
		rows = append(rows, append(withCounts(s, row{h.ID, h.Address, h.Zone, state}, h.Votes, h.Replicas, h.Leaders), h.Trouble))
	}
	return rows
}

func fleetTableRows(s admin.FleetStatus) []row {
	rows := []row{{"TABLE", "STATE", "SHARDS", "HEALTHY", "DEGRADED", "UNAVAILABLE", "LOST", "EVENTS"}}
	for _, t := range s.Tables {
		rows = append(rows, withCounts(s, row{t.Name, t.State, t.Shards}, t.Healthy, t.Degraded, t.Unavailable, t.Lost, describeBytes(t.EventBytes)))
	}
	return rows
}

// noteRows lists the first moves or waits. -o json has more.
func noteRows(title string, notes []admin.FleetNote, total int) []row {
	rows := []row{{title, "GROUP", "FROM", "TO", "REASON"}}
	notes = notes[:min(len(notes), statusRows)]
	for _, n := range notes {
		subject := ""
		if n.Table != "" {
			subject = fmt.Sprintf("%s, shard %d", n.Table, n.Shard)
		} else if n.Group == admin.FleetCatalog {
			subject = "the catalog"
		}
		rows = append(rows, row{subject, n.Group, n.From, n.To, n.Reason})
	}
	if total > len(notes) {
		rows = append(rows, row{fmt.Sprintf("and %d more", total-len(notes))})
	}
	return rows
}
