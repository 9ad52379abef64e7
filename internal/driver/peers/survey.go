package peers

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A node asks its Config.Peers from time to time whether they belong to its cluster. After a restore
// or a recovery they need not be members, so no other message would show that there are two clusters.
// A leader also asks the members that refuse it, on behalf of its followers.

// surveyTimeouts is how many election timeouts pass between two surveys.
const surveyTimeouts = 10

// survey is what a node knows about the clusters of its Config.Peers.
type survey struct {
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

// OtherClustersFound lists the hosts that serve another cluster under the number of this node's group, sorted.
type OtherClustersFound struct{ Hosts []proto.NodeID }

func (OtherClustersFound) IsEvent() {}

// advanceSurvey asks those of Config.Peers that may belong to another cluster. The question is
// one for the status, which changes nothing.
func (p *Peers) advanceSurvey(t *part.Turn) {
	s, timeout := &p.survey, t.ElectionTimeout()
	if s.dueAt == 0 || t.Configuration().Index == 0 {
		s.dueAt = t.Now + 4*timeout // by then it normally has a leader
	}
	if t.Leader() != "" {
		s.ledAt = t.Now
	}
	if s.isNews && len(s.foreign) > 0 && t.Now >= s.warnAt {
		s.isNews, s.warnAt = false, t.Now+LogInterval
		t.Warn("found another cluster", "", "%s", s.finding())
	}
	if t.Leads() {
		s.leaderSeesOther = len(s.foreign) > 0
	}
	if t.Now < s.dueAt || t.IsAsleep {
		return
	}
	candidates := slices.Sorted(slices.Values(slices.Concat(proto.SortedKeys(p.settings.Peers), s.refusing)))
	candidates = slices.DeleteFunc(slices.Compact(candidates), func(id proto.NodeID) bool { return !s.mayBeOther(t, id) })
	s.dueAt, s.asking, s.refusing = t.Now+surveyTimeouts*timeout, candidates, nil
	s.foreign = slices.DeleteFunc(slices.Clone(s.foreign), func(id proto.NodeID) bool { return !slices.Contains(candidates, id) })
	for _, id := range candidates {
		call := &proto.ForwardRequest{Header: t.Header(id, 0), Kind: proto.ForwardStatus}
		call.Founding = t.ConfigurationAt(t.Commit()).Founding // an uncommitted one may still be replaced
		p.book.Outdate()
		t.Ask(id, call, 4*timeout)
	}
}

// mayBeOther reports whether a node may belong to another cluster. A follower leaves the members to its leader
// until that leader has found another cluster. So a healthy cluster sends no questions, even during an election.
func (s *survey) mayBeOther(t *part.Turn, id proto.NodeID) bool {
	_, isMember := t.Configuration().Member(id)
	switch f := t.Follower(id); {
	case id == t.ID() || id == t.Leader():
		return false
	case !isMember:
		return true
	case t.IsHosted && t.Settings().Group != 0: // the rosters tell, and thousands of groups may lack a leader at once
		return false
	case f != nil:
		return !t.IsInContact(f) || !f.HasResponded() && slices.Contains(s.foreign, id)
	default:
		return t.Now >= s.ledAt+4*t.ElectionTimeout() || s.leaderSeesOther
	}
}

// Wake keeps a time without turns from counting as one without a leader.
func (p *Peers) Wake(now time.Duration, wasUnused bool) {
	p.survey.ledAt = now
	if wasUnused {
		p.survey.dueAt = 0
	}
}

// NoteSurveyed records whether a peer answers for another cluster.
func (p *Peers) NoteSurveyed(e *core.ResponseReceived) {
	s := &p.survey
	s.asking = part.Without(s.asking, e.From)
	p.book.Outdate()
	switch at, isKnown := slices.BinarySearch(s.foreign, e.From); {
	case !errors.Is(e.Err, proto.ErrWrongCluster):
		s.foreign = part.Without(s.foreign, e.From)
	case !isKnown:
		s.foreign, s.isNews = slices.Insert(slices.Clone(s.foreign), at, e.From), true
	}
}

// NoteRefusing records that a member has refused a request of this leader, if it has done so as another cluster would.
func (p *Peers) NoteRefusing(t *part.Turn, from proto.NodeID, err error) {
	if s, f := &p.survey, t.Follower(from); f != nil && !f.IsRemoved() && errors.Is(err, proto.ErrWrongCluster) && !slices.Contains(s.refusing, from) {
		s.refusing = append(slices.Clip(s.refusing), from)
	}
}

// NoteOtherClusters records an OtherClustersFound.
func (p *Peers) NoteOtherClusters(t *part.Turn, hosts []proto.NodeID) {
	isNews := len(p.survey.byHost) == 0 && len(hosts) > 0
	p.survey.byHost = hosts
	if isNews {
		t.Warn("found another cluster", "", "%s", p.survey.finding())
	}
}

// NoteLeaderSeesOther records Heartbeat.OtherCluster.
func (p *Peers) NoteLeaderSeesOther(sees bool) { p.survey.leaderSeesOther = sees }

// SeesOther returns it.
func (p *Peers) SeesOther() bool { return p.survey.leaderSeesOther }

// all returns the nodes that are known to belong to another cluster, sorted.
func (s *survey) all() []proto.NodeID {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.foreign, s.byHost))))
}

// finding says in words what is wrong, if anything.
func (s *survey) finding() string {
	switch {
	case len(s.byHost) > 0:
		return fmt.Sprintf("the hosts %v have another cluster under this group's number, which may take writes too: "+
			"keep one, and delete only this group's replicas of the other", s.all())
	case len(s.foreign) == 0:
		return ""
	}
	return fmt.Sprintf("%v of its Peers or members belong to another cluster, which may take writes too: correct Peers, or keep one cluster; for each node of the other, "+proto.DiscardData+", then "+proto.AddAgain, s.foreign)
}
