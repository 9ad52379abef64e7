// Package overview judges the health of a host and of its groups.
package overview

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/scrub"
)

// Overview is what raft.HostOverview is made of.
type Overview struct {
	Tenants   []*host.Tenant  // that were looked at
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
	incomplete := "it is starting"
	if h.Host != nil {
		before := cmp.Or(h.Host.CheckComplete(), h.checkPeersFound()) // first, so that the views include what they have waited for
		o.Tenants = h.Host.Tenants()
		views, incomplete = h.viewGroups(o.Tenants), ""
		if err := cmp.Or(before, h.Host.CheckComplete()); err != nil { // a replica may have been deleted meanwhile
			incomplete = err.Error()
		}
	}
	if !slices.ContainsFunc(views, groupView.counts) {
		incomplete = cmp.Or(incomplete, "it is not a member of any group")
	}
	if i := slices.IndexFunc(views, func(v groupView) bool { return v.risk != "" }); i >= 0 {
		incomplete = cmp.Or(incomplete, fmt.Sprintf("group %d: %s", views[i].Group, views[i].risk))
	}
	if !h.Options.WithoutLeader {
		o.Readiness = append(o.Readiness, proto.Check{Name: "replicas", Failure: incomplete})
	}
	o.Readiness = append(o.Readiness, sumReadiness(views, h.Options)...)
	slices.SortStableFunc(views, func(a, b groupView) int { return cmp.Compare(a.urgency, b.urgency) })
	o.Groups = make([]GroupStatus, len(views))
	for i := range views {
		o.Groups[i] = views[i].GroupStatus
	}
	return o
}

// checkPeersFound returns an error while a peer may be back without its disk, and without hearing from this host.
func (h *Viewer) checkPeersFound() error {
	for _, link := range h.Host.Links() {
		if link.IsAbsent && h.Host.IsSought(link.Peer) {
			return soughtError(link.Peer)
		}
	}
	return nil
}

func soughtError(peer proto.NodeID) error {
	return fmt.Errorf("it looks for %s at several addresses, and so cannot tell whether that host is back", peer)
}

// sumReadiness returns the checks of a node. Each fails if it does for any replica that counts.
func sumReadiness(views []groupView, options proto.ReadyOptions) proto.Readiness {
	sum := proto.Status{Role: proto.Leader}.Readiness(options) // it passes all checks
	for i := range sum {
		failing := 0
		for k := range views {
			if v := &views[k]; v.failed != nil && v.counts() && v.failed[i].Failure != "" {
				if failing++; failing == 1 {
					sum[i].Failure = fmt.Sprintf("group %d: %s", v.Group, v.failed[i].Failure)
				}
			}
		}
		if failing > 1 {
			sum[i].Failure = fmt.Sprintf("%d groups, such as %s", failing, sum[i].Failure)
		}
	}
	return sum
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
			if t.Group == 0 && p.Trouble != "" && slices.Contains(view.members, p.ID) && h.Host.IsSought(p.ID) { // it may get no pulses
				view.addRisk(urgencyPeerTrouble, soughtError(p.ID).Error())
			}
		}
		if s.Asleep && len(s.Causes) == 0 && view.risk == "" { // then the options, the time and the links do not matter
			kept := *view
			n.view, n.viewedAt = &kept, turns+1 // valid if the request has caused the only turn since
		}
	}
}
