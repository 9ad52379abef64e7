package raft

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
)

// HostOverview is the health of a host and of all its groups, as far as its replicas know. It is a copy.
type HostOverview struct {
	Status HostStatus `json:"status"`

	// Readiness says whether a rolling update may go on to the next host, which needs all hosts ready. It has these
	// checks, and then those of [Status.Readiness], each for all replicas that are neither joining nor removed.
	//
	//	host      it runs
	//	replicas  it has some, and all that groups count on, undamaged, and the groups that it leads have their voters;
	//	          left out with ReadyOptions.WithoutLeader
	Readiness Readiness `json:"readiness"`

	// Groups has all replicas, in the order of the constants of [GroupState].
	Groups []GroupStatus `json:"groups"`
}

// Overview looks at all replicas, and wakes none. It waits for their event loops, which never block. Those that have stayed
// asleep since the last call are not asked again.
func (h *Host) Overview(options ReadyOptions) HostOverview {
	var views []groupView
	status, incomplete := HostStatus{ID: h.config.ID}, "it is starting"
	if h.isOpened() {
		before := cmp.Or(h.shared.CheckComplete(), h.checkPeersFound()) // first, so that the views include what they have waited for
		tenants := h.shared.Tenants()
		views, status, incomplete = h.viewGroups(tenants, options), h.statusOf(tenants), ""
		if err := cmp.Or(before, h.shared.CheckComplete()); err != nil { // a replica may have been deleted meanwhile
			incomplete = err.Error()
		}
	}
	o := HostOverview{Status: status, Readiness: Readiness{{"host", h.downReason()}}, Groups: make([]GroupStatus, len(views))}
	if !slices.ContainsFunc(views, groupView.counts) {
		incomplete = cmp.Or(incomplete, "it is not a member of any group")
	}
	if i := slices.IndexFunc(views, func(v groupView) bool { return v.risk != "" }); i >= 0 {
		incomplete = cmp.Or(incomplete, fmt.Sprintf("group %d: %s", views[i].Group, views[i].risk))
	}
	if !options.WithoutLeader {
		o.Readiness = append(o.Readiness, Check{"replicas", incomplete})
	}
	o.Readiness = append(o.Readiness, sumReadiness(views, options)...)
	slices.SortStableFunc(views, func(a, b groupView) int { return cmp.Compare(a.urgency, b.urgency) })
	for i := range views {
		o.Groups[i] = views[i].GroupStatus
	}
	return o
}

// checkPeersFound returns an error while a peer may be back without its disk, and without hearing from this host.
func (h *Host) checkPeersFound() error {
	for _, link := range h.shared.Links() {
		if link.IsAbsent && h.shared.IsSought(link.Peer) {
			return soughtError(link.Peer)
		}
	}
	return nil
}

func soughtError(peer NodeID) error {
	return fmt.Errorf("it looks for %s at several addresses, and so cannot tell whether that host is back", peer)
}

// downReason says why the host does not run, if it does not.
func (h *Host) downReason() string {
	switch err := h.Err(); {
	case err != nil:
		return "it has stopped: " + proto.ErrorText(err)
	case h.isStopping():
		return "it is stopping, or has stopped"
	case !h.isOpened():
		return "it is starting"
	default:
		return ""
	}
}

// sumReadiness returns the checks of a node. Each fails if it does for any replica that counts.
func sumReadiness(views []groupView, options ReadyOptions) Readiness {
	sum := Status{Role: Leader}.Readiness(options) // it passes all checks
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
func (h *Host) viewGroups(tenants []*host.Tenant, options ReadyOptions) []groupView {
	h.viewing.Lock()
	defer h.viewing.Unlock()
	now := time.Since(h.epoch)
	views := make([]groupView, len(tenants))
	links := proto.Links{Out: h.shared.Links()}
	for first := 0; first < len(tenants); first += maxViewed {
		var pending []func()
		for i := first; i < min(first+maxViewed, len(tenants)); i++ {
			if finish := h.beginView(tenants[i], options, &views[i]); finish != nil {
				pending = append(pending, finish)
			}
		}
		for _, finish := range pending {
			finish()
		}
	}
	for i, t := range tenants {
		views[i].addHostFindings(t, &links, now)
	}
	return views
}

// beginView fills a view, or returns a function that waits for the replica and then does. viewing is held.
func (h *Host) beginView(t *host.Tenant, options ReadyOptions, view *groupView) (finish func()) {
	home := h.home(t.Group)
	if hasEnded, err := t.Ended(); hasEnded {
		*view = viewOfEnded(t, err, options)
		return nil
	}
	if home == nil || home.tenant != t {
		*view = viewOf(t, nil, Status(proto.Status{}.Inactive(CauseStarting, "it is being opened")), options)
		return nil
	}
	n := home.node
	turns := n.replica.SleepingTurns()
	if home.view != nil && home.viewedAt == turns {
		*view = *home.view
		return nil
	}
	answer := n.requestStatus()
	return func() {
		s := n.awaitStatus(answer)
		*view, home.view = viewOf(t, n, s, options), nil
		for _, p := range s.Peers {
			if t.Group == 0 && p.Trouble != "" && slices.Contains(view.members, p.ID) && h.shared.IsSought(p.ID) { // it may get no pulses
				view.addRisk(urgencyPeerTrouble, soughtError(p.ID).Error())
			}
		}
		if s.Asleep && len(s.Causes) == 0 && view.risk == "" { // then the options, the time and the links do not matter
			kept := *view
			home.view, home.viewedAt = &kept, turns+1 // valid if the request has caused the only turn since
		}
	}
}
