package core

import (
	"cmp"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// View is what other layers may know of a core. Nothing that it refers to ever changes.
type View struct {
	Role              proto.Role
	Term              proto.Term
	Leader            proto.NodeID // empty if unknown
	LeaderIncarnation uint64

	Header        proto.Header // of a request to the leader
	Configuration proto.Configuration
	Reconfigured  uint64 // counts its changes

	First, Last     proto.Index // of the log; First is Last+1 if it is empty
	Durable, Commit proto.Index
	Terms           proto.TermStarts
	Snapshot        proto.Index // the last entry that the newest snapshot covers
	Saving          bool        // a write is under way
	KeepsSessions   bool        // see [proto.Learned]
}

// View returns what other layers may know of the core.
func (c *State) View() (v View) {
	c.Show(&v)
	return v
}

// Show is View without a copy, for each turn.
func (c *State) Show(v *View) {
	v.Role, v.Term, v.Leader, v.LeaderIncarnation = c.role, c.currentTerm, c.leader, c.leaderIncarnation
	v.Header = c.Header(c.leader, c.leaderIncarnation)
	v.Configuration = c.configuration
	v.Reconfigured, v.Saving, v.KeepsSessions = c.reconfigured, c.isWriting, c.learned.KeepsSessions
	v.First, v.Last, v.Durable, v.Commit = c.log.FirstKept(), c.log.Last(), c.log.Durable(), c.commitIndex
	v.Terms, v.Snapshot = c.log.Terms(), c.snapshot.Index
}

// ExplainElection says why a node that does not lead has no leader, if so.
func (c *State) ExplainElection(now time.Duration, s *proto.Status) {
	switch {
	case c.role != proto.Follower:
		s.Causes = append(s.Causes, proto.CauseNoLeader)
		c.addBallots(s)
	case c.leader == "" && c.MayLead():
		s.Addf(proto.CauseNoLeader, "no leader is known; this node campaigns in %v unless it hears from one",
			max(0, c.timer.deadline-now).Round(time.Millisecond))
	case c.leader == "":
		s.Addf(proto.CauseNoLeader, "no leader is known, and this node does not campaign")
	}
}

// addBallots says how the present election or pre-election stands.
func (c *State) addBallots(s *proto.Status) {
	what := "vote"
	if c.role == proto.PreCandidate {
		what = "pre-vote"
	}
	for _, m := range c.configuration.Members {
		b, answered := c.ballots[m.ID]
		switch {
		case !c.configuration.Votes(m.ID):
		case m.ID == c.settings.ID:
			if c.role == proto.Candidate && c.candidacy > c.durableChange {
				s.Addf(proto.CauseNoLeader, "its own vote is not on disk yet")
			}
		case !answered:
			s.Addf(proto.CauseVoteUnanswered, "%s not answered by %s yet", what, m.ID)
		case b.lost:
			s.Addf(proto.CauseVoteUnanswered, "%s not answered by %s: %s", what, m.ID, b.reason)
		case !b.granted:
			s.Addf(proto.CauseVoteRefused, "%s refused by %s: %s", what, m.ID, b.reason)
		}
	}
}

// Status returns what a leader shows of a follower, without its trouble.
func (p *Progress) Status(now time.Duration) proto.PeerStatus {
	return proto.PeerStatus{
		ID: p.id, Match: p.match, Next: p.next, Replicating: !p.probing, Inflight: len(p.inflight), InflightBytes: p.bytes,
		LastContact: now - p.contact, RoundTrip: p.took, Snapshot: p.transfer.Status(now),
	}
}

// Trouble says what keeps messages from a follower, or returns "".
func (p *Progress) Trouble() string { return cmp.Or(p.stuck, p.lastError) }
