package driver

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A node asks its Config.Peers from time to time whether they belong to its cluster. After a restore
// or a recovery they need not be members, so no other message would show that there are two clusters.
// A leader also asks the members that refuse it, on behalf of its followers.

// surveyTimeouts is how many election timeouts pass between two surveys.
const surveyTimeouts = 10

// clusterSurvey is what a driver knows about the clusters of its Config.Peers.
type clusterSurvey struct {
	dueAt    time.Duration  // 0: not set yet
	ledAt    time.Duration  // when this node last knew a leader
	asking   []proto.NodeID // whose answers are outstanding
	refusing []proto.NodeID // members that have refused this leader since the last survey, as another cluster would
	foreign  []proto.NodeID // those of another cluster, sorted
	byHost   []proto.NodeID // those that the host has found; it needs no replica awake for that

	leaderSeesOther bool // this node's leader, or this node as one, has found another cluster

	isNews bool          // foreign has grown since the last warning
	warnAt time.Duration // no further one before
}

// advanceSurvey asks those of Config.Peers that may belong to another cluster. The question is
// one for the status, which changes nothing.
func (d *Driver) advanceSurvey(now time.Duration) {
	c, s, timeout := d.core, &d.survey, d.core.ElectionTimeout()
	if s.dueAt == 0 || c.Configuration().Index == 0 {
		s.dueAt = now + 4*timeout // by then it normally has a leader
	}
	if c.Leader() != "" {
		s.ledAt = now
	}
	if s.isNews && len(s.foreign) > 0 && now >= s.warnAt {
		s.isNews, s.warnAt = false, now+LogInterval
		c.Warn("found another cluster", "", "%s", s.finding())
	}
	if c.Role() == proto.Leader {
		d.survey.leaderSeesOther = len(s.foreign) > 0
	}
	if now < s.dueAt || d.isAsleep {
		return
	}
	s.dueAt, s.asking = now+surveyTimeouts*timeout, nil
	candidates := slices.Concat(proto.SortedKeys(d.settings.Peers), s.refusing)
	slices.Sort(candidates)
	candidates = slices.DeleteFunc(slices.Compact(candidates), func(id proto.NodeID) bool { return !d.mayBeOtherCluster(now, id) })
	s.refusing = nil
	s.foreign = slices.DeleteFunc(slices.Clone(s.foreign), func(id proto.NodeID) bool { return !slices.Contains(candidates, id) })
	for _, id := range candidates {
		call := &proto.ForwardRequest{Header: c.Header(id, 0), Kind: proto.ForwardStatus}
		call.Founding = c.ConfigurationAt(c.Commit()).Founding // an uncommitted one may still be replaced
		s.asking = append(s.asking, id)
		d.addresses.Outdate()
		d.work.Requests = append(d.work.Requests, core.Request{To: id, Message: call, Term: c.Term(), Timeout: 4 * timeout})
	}
}

// mayBeOtherCluster reports whether a node may belong to another cluster. A follower leaves the members to its leader
// until that leader has found another cluster. So a healthy cluster sends no questions, even during an election.
func (d *Driver) mayBeOtherCluster(now time.Duration, id proto.NodeID) bool {
	c, timeout := d.core, d.core.ElectionTimeout()
	_, isMember := c.Configuration().Member(id)
	switch p := d.follower(id); {
	case id == c.ID() || id == c.Leader():
		return false
	case !isMember:
		return true
	case p != nil:
		return now >= p.Contact()+timeout || !p.HasResponded() && slices.Contains(d.survey.foreign, id)
	default:
		return now >= d.survey.ledAt+4*timeout || d.survey.leaderSeesOther
	}
}

// handleSurveyAnswer records whether a peer answers for another cluster.
func (d *Driver) handleSurveyAnswer(e *core.ResponseReceived) {
	s := &d.survey
	s.asking = Without(s.asking, e.From)
	d.addresses.Outdate()
	switch at, isKnown := slices.BinarySearch(s.foreign, e.From); {
	case !errors.Is(e.Err, proto.ErrWrongCluster):
		s.foreign = Without(s.foreign, e.From)
	case !isKnown:
		s.foreign = slices.Insert(slices.Clone(s.foreign), at, e.From)
		s.isNews = true
	}
}

func (d *Driver) handleOtherClustersFound(e OtherClustersFound) {
	isNews := len(d.survey.byHost) == 0 && len(e.Hosts) > 0
	if d.survey.byHost = e.Hosts; isNews {
		d.core.Warn("found another cluster", "", "%s", d.survey.finding())
	}
}

// all returns the nodes that are known to belong to another cluster, sorted.
func (s *clusterSurvey) all() []proto.NodeID {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.foreign, s.byHost))))
}

// finding says in words what is wrong, if anything.
func (s *clusterSurvey) finding() string {
	switch {
	case len(s.byHost) > 0:
		return fmt.Sprintf("the hosts %v have another cluster under this group's number, which may take writes too: "+
			"keep one, and delete only this group's replicas of the other", s.all())
	case len(s.foreign) == 0:
		return ""
	}
	return fmt.Sprintf("%v of its Peers or members belong to another cluster, which may take writes too: correct Peers, or keep one cluster; for each node of the other, "+proto.DiscardData+" and let it join", s.foreign)
}

// Without returns a copy of ids that lacks id.
func Without(ids []proto.NodeID, id proto.NodeID) []proto.NodeID {
	return slices.DeleteFunc(slices.Clone(ids), func(other proto.NodeID) bool { return other == id })
}

func (s *clusterSurvey) addNeed(n *need) {
	n.isUnsettled = n.isUnsettled || len(s.foreign) > 0 || s.leaderSeesOther
}
