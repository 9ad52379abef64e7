// Package overview judges the health of a host and of its groups.
package overview

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/scrub"
)

// Overview is what raft.HostOverview is made of.
type Overview struct {
	Tenants   []*host.Tenant  // that were looked at
	Findings  finding.Record  // about the host
	Readiness proto.Readiness // without the check "host"
	Groups    []GroupStatus   // the most urgent first
}

// Replica is a replica that runs. One Viewer at a time may use it.
type Replica struct {
	Replica       *replica.Replica
	Scrubber      *scrub.Scrubber
	RequestStatus func() (await func() proto.Status)

	view     *groupView // of a sleeper; nil: none is kept
	viewedAt uint64     // it holds while the replica's SleepingTurns are these
}

// Viewer makes one Overview.
type Viewer struct {
	Host      *host.Host // nil until the directory is open
	Now       time.Duration
	Options   proto.ReadyOptions
	ReplicaOf func(*host.Tenant) *Replica // nil while it is being opened
}

// Overview looks at all replicas, and wakes none.
func (h *Viewer) Overview() (o Overview) {
	var views []groupView
	if h.Host == nil {
		o.Findings.Add(finding.Incomplete, "it is starting")
	} else {
		o.Findings = h.Host.Findings() // first, so that the views include what they have waited for
		o.Tenants = h.Host.Tenants()
		views = h.viewGroups(o.Tenants)
		o.Findings.Merge(h.Host.Findings()) // a replica may have been deleted meanwhile
	}
	if !slices.ContainsFunc(views, groupView.counts) {
		o.Findings.Add(finding.Unused, "it is not a member of any group")
	}
	if !h.Options.WithoutLeader {
		failure := cmp.Or(o.Findings.Failure(finding.HostCheck), sumFailures(views, finding.HostCheck))
		o.Readiness = append(o.Readiness, proto.Check{Name: finding.HostCheck, Failure: failure})
	}
	for _, name := range h.Options.Checks() {
		o.Readiness = append(o.Readiness, proto.Check{Name: name, Failure: sumFailures(views, name)})
	}
	slices.SortStableFunc(views, func(a, b groupView) int { return cmp.Compare(a.urgency, b.urgency) })
	o.Groups = make([]GroupStatus, len(views))
	for i := range views {
		o.Groups[i] = views[i].GroupStatus
	}
	return o
}

// sumFailures says for which replicas a check fails, or returns "".
func sumFailures(views []groupView, check string) (first string) {
	failing := 0
	for i := range views {
		if failure := views[i].Findings.Failure(check); failure != "" {
			if failing++; failing == 1 {
				first = fmt.Sprintf("group %d: %s", views[i].Group, failure)
			}
		}
	}
	if failing > 1 {
		return fmt.Sprintf("%d groups, such as %s", failing, first)
	}
	return first
}

// maxViewed is how many replicas are asked for their status at once. Each batch waits behind all turns that are due, which
// are thousands while a host is in trouble.
const maxViewed = 512

// viewGroups returns a view of each replica, in the order of their groups.
func (h *Viewer) viewGroups(tenants []*host.Tenant) []groupView {
	views := make([]groupView, len(tenants))
	links := proto.Links{Out: h.Host.Links()}
	for first := 0; first < len(tenants); first += maxViewed {
		var pending []func()
		for i := first; i < min(first+maxViewed, len(tenants)); i++ {
			if finish := h.beginView(tenants[i], &views[i]); finish != nil {
				pending = append(pending, finish)
			}
		}
		for _, finish := range pending {
			finish()
		}
	}
	for i, t := range tenants {
		views[i].addHostFindings(t, &links, h.Host.Reach(), h.Now)
	}
	return views
}

// beginView fills a view, or returns a function that waits for the replica and then does.
func (h *Viewer) beginView(t *host.Tenant, view *groupView) (finish func()) {
	n, options := h.ReplicaOf(t), h.Options
	if hasEnded, err := t.Ended(); hasEnded {
		*view = viewOfEnded(t, err, options)
		return nil
	}
	if n == nil {
		*view = viewOf(t, nil, proto.Status{}.Inactive(proto.CauseStarting, "it is being opened"), options)
		return nil
	}
	turns := n.Replica.SleepingTurns()
	if n.view != nil && n.viewedAt == turns {
		*view = *n.view
		return nil
	}
	await := n.RequestStatus()
	return func() {
		s := await()
		*view, n.view = viewOf(t, n, s, options), nil
		for _, p := range s.Peers {
			if t.Group == 0 && p.Trouble != "" && slices.Contains(view.members, p.ID) { // it may get no pulses
				if err := h.Host.CheckFound(p.ID); err != nil {
					view.addRisk(finding.Shortfall, urgencyPeerTrouble, err.Error())
				}
			}
		}
		if s.Asleep && len(s.Causes) == 0 && !view.Findings.Bars(finding.Readiness) { // then the options, the time and the links do not matter
			kept := *view
			n.view, n.viewedAt = &kept, turns+1 // valid if the request has caused the only turn since
		}
	}
}
