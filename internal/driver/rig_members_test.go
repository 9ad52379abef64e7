package driver

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
)

// partition leaves only the links within groups of nodes, which are given by their letters.
func (r *rig) partition(groups ...string) {
	r.heal()
	for i, group := range groups {
		for _, other := range groups[i+1:] {
			for a := range strings.FieldsSeq(group) {
				for b := range strings.FieldsSeq(other) {
					r.disconnect(proto.NodeID(a), proto.NodeID(b))
				}
			}
		}
	}
}

// drainUntil runs what takes no time, until a condition holds.
func (r *rig) drainUntil(holds func() bool) {
	r.t.Helper()
	for !holds() {
		require.True(r.t, r.runOne(), "%s", r)
	}
}

// withJoiners returns a cluster of founding members, the first of which leads, and of
// nodes that wait to be added.
func withJoiners(t *testing.T, members, joiners string) *rig {
	r := newRig(t, members)
	r.addJoiners(joiners)
	r.startAll()
	r.elect(r.ids[0])
	return r
}

func (r *rig) membersOf(id proto.NodeID) string { return membersLine(r.core(id).Configuration()) }

// Changes of the members and of the leader in the rig.

// addJoiners adds nodes that are not founding members. They start empty, and wait to be added.
func (r *rig) addJoiners(names string) {
	for name := range strings.FieldsSeq(names) {
		id := proto.NodeID(name)
		r.ids = append(r.ids, id)
		r.nodes[id] = &rigNode{rig: r, id: id, joins: true, incarnation: 0xa0 + uint64(len(r.nodes)), storage: r.newStorage()}
	}
}

// nameFounders has the log name the disks of all founding members from its first entry on, so
// that a test need not begin with that.
func nameFounders(batch *proto.SaveBatch, diskOf func(proto.NodeID) uint64) {
	first, err := proto.DecodeConfiguration(core.BootstrapIndex, batch.HardState.Configurations[0].Data)
	if err != nil {
		panic(err)
	}
	for id := range first.Origins {
		first.Origins[id] = proto.Origin{Incarnation: diskOf(id)}
	}
	data := first.Encode()
	batch.HardState.Contacts = first.Contacts(batch.HardState.ID)
	batch.HardState.Configurations[0].Data = data
	batch.Entries = proto.MakeEntries(proto.LogEntry{Term: core.BootstrapTerm, Index: core.BootstrapIndex, Kind: proto.EntryConfiguration, Data: data})
}

// decision is the result of a membership change, a leadership transfer or a read.
type decision struct {
	ended bool
	index proto.Index
	err   error
}

func (o *decision) end(t require.TestingT) func(proto.Index, error) {
	return func(index proto.Index, err error) {
		require.False(t, o.ended, "a second outcome")
		*o = decision{true, index, err}
	}
}

// change has a leader change the members, based on the configuration of an entry; 0
// stands for any.
func (r *rig) change(id proto.NodeID, expected proto.Index, changes ...proto.MemberChange) *decision {
	o := new(decision)
	r.do(id, membership.ChangeRequested{Expected: expected, Changes: changes, Done: o.end(r.t)})
	r.answerDiskQueries(id)
	return o
}

// answerDiskQueries answers a leader's disk queries for the nodes that it is about to add, also those that were lost.
func (r *rig) answerDiskQueries(leader proto.NodeID) {
	for _, query := range r.takeDiskQueries() {
		r.do(leader, diskAnswered(query.To, query.LastLogIndex, &proto.VoteResponse{PreVote: true, Incarnation: r.nodes[query.To].incarnation}))
	}
}

func (r *rig) takeDiskQueries() (queries []*proto.VoteRequest) {
	r.remove(func(p *packet) bool {
		m, isVote := p.request.(*proto.VoteRequest)
		isQuery := isVote && m.Disk == proto.WhichIncarnation
		if isQuery {
			queries = append(queries, m)
		}
		return isQuery
	})
	return queries
}

// statesLastKind makes a member's answers say that it understands entries only up to a kind.
func (r *rig) statesLastKind(id proto.NodeID, kind proto.EntryKind) {
	r.sent = func(p *packet) {
		if answer, ok := p.answer.(*proto.HeartbeatResponse); ok && p.from == id {
			answer.LastKind = kind
		}
	}
	r.pass(heartbeatInterval)
}

// transfer has a leader hand over.
func (r *rig) transfer(id, to proto.NodeID) *decision {
	o := new(decision)
	r.do(id, leading.TransferRequested{To: to, Done: o.end(r.t)})
	return o
}

func (r *rig) member(id proto.NodeID, role proto.MemberRole) proto.Member {
	return proto.Member{ID: id, Address: string(id) + ".example:1", Role: role}
}

func (r *rig) adds(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeAdd, Member: r.member(id, proto.Voter)}
}

func (r *rig) addsLearner(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeAdd, Member: r.member(id, proto.Learner)}
}

func (r *rig) promotes(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeUpdate, Member: r.member(id, proto.Voter)}
}

func (r *rig) demotes(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeUpdate, Member: r.member(id, proto.Learner)}
}

func removes(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: id}}
}

// membersLine writes a configuration: its voters, those that must agree too in a
// joint phase, and learners.
func membersLine(c proto.Configuration) string {
	names := func(ids []proto.NodeID) string {
		var words []string
		for _, id := range ids {
			words = append(words, string(id))
		}
		return strings.Join(words, " ")
	}
	var learners []proto.NodeID
	for _, m := range c.Members {
		if m.Role == proto.Learner {
			learners = append(learners, m.ID)
		}
	}
	line := orNothing(names(c.Incoming))
	if c.IsJoint() {
		line += ", and before " + names(c.Outgoing)
	}
	if len(learners) > 0 {
		line += ", learners " + names(learners)
	}
	return line
}

// setIntent makes a leader append the intent of a member, which becomes a learner.
func (r *rig) setIntent(leader, id proto.NodeID, next proto.Intent) *decision {
	o, e := new(decision), membership.UpdateChange(r.member(id, proto.Learner), next)
	e.Done = o.end(r.t)
	r.do(leader, e)
	return o
}

// awaitVoter waits until the reconciler has promoted a member.
func (r *rig) awaitVoter(leader, id proto.NodeID) *decision {
	o := new(decision)
	r.do(leader, &membership.IntentAwaited{ID: id, Role: proto.Voter, Done: o.end(r.t)})
	return o
}
