package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/raft/raft"
)

// inCluster wraps a change, so that it runs once the nodes of a single cluster are found. If none of them is
// available, the change runs again whenever a slow address answers.
func inCluster(change func(*tool, context.Context) error) func(*tool, context.Context) error {
	return func(t *tool, ctx context.Context) (err error) {
		if err := t.findCluster(ctx); err != nil {
			return err
		}
		defer t.warnOfSkipped()
		for {
			if t.nodes, err = t.changeTargets(ctx); err != nil {
				return err
			}
			if err := change(t, ctx); !isUnavailable(err) || !t.awaitSlow(ctx) {
				return err
			}
		}
	}
}

// changeTargets returns the nodes that may get a change. A node that denies its status may not be an admin
// handler, and the application may have its own /snapshot. Such a node qualifies only if its address has a
// path and there are credentials, which may be valid for this change alone.
func (t *tool) changeTargets(ctx context.Context) ([]node, error) {
	hasCredentials := t.authorization() != "" || t.cert != ""
	for {
		nodes, err := t.oneCluster()
		if err != nil {
			return nil, err
		}
		err = nodes[0].err
		nodes = slices.DeleteFunc(nodes, func(n node) bool {
			return n.isDenied() && (n.url().Path == "" || !hasCredentials && n.url().User == nil)
		})
		slices.SortStableFunc(nodes, func(a, b node) int { return falseFirst(a.isWitness(), b.isWitness()) }) // it refuses some changes
		if len(nodes) > 0 {
			return nodes, nil
		} else if !t.awaitSlow(ctx) {
			return nil, fmt.Errorf("%w (the change is not sent, because GET /status is refused)", err)
		}
	}
}

// change sends a request. It prints the answer as JSON, or else the text done.
func (t *tool) change(ctx context.Context, r request, done string) error {
	var answer json.RawMessage
	if err := t.call(ctx, t.nodes, r, &answer); err != nil {
		return err
	}
	return t.print(answer, row{done})
}

// ensure adds or changes a member.
func (t *tool) ensure(ctx context.Context, member raft.Member) (answer json.RawMessage, err error) {
	body, err := json.Marshal(struct {
		raft.Member
		ClearPriority bool `json:"clear_priority,omitempty"`
		ClearMetadata bool `json:"clear_metadata,omitempty"`
	}{member, t.given["priority"] && t.priority == 0, t.given["metadata"] && t.metadata == ""})
	if err != nil {
		return nil, err
	}
	defer t.showProgress(ctx, member.ID)()
	err = t.call(ctx, t.nodes, post("/members", body), &answer)
	return answer, err
}

// member returns a member with the priority and metadata of the flags.
func (t *tool) member(id, address string) raft.Member {
	return raft.Member{ID: raft.NodeID(id), Address: address, Priority: uint8(t.priority), Metadata: []byte(t.metadata)}
}

func (t *tool) add(ctx context.Context) error {
	id, address := t.args[0], t.args[1]
	member := t.member(id, address)
	if t.replaces != "" {
		return t.replace(ctx, member)
	}
	if t.learner {
		member.Role = raft.Learner
	} else if t.given["learner"] {
		member.Role = raft.Voter
	}
	answer, err := t.ensure(ctx, member)
	if err != nil {
		return err
	}
	if t.isUnreachable(ctx, member.ID) {
		t.warnf("%s has not answered at %s yet. Start it there, or repeat the command with its Raft address.", id, address)
		return t.printf(answer, "%s is a member, and is expected at %s.", id, address)
	}
	return t.printf(answer, "%s is a member at %s.", id, address)
}

// memberRequest returns the request that makes a node a voter, or gives it the role of old.
func memberRequest(member raft.Member, old raft.NodeID) request {
	if old == "" {
		member.Role = raft.Voter
	}
	body, _ := json.Marshal(struct { // it cannot fail
		raft.Member
		Replaces raft.NodeID `json:"replaces,omitempty"`
	}{member, old})
	return post("/members", body)
}

func (t *tool) replace(ctx context.Context, member raft.Member) error {
	if t.given["learner"] {
		return failf(exitUsage, "with -replaces the member gets the role of the other one: leave -learner out")
	}
	old, s := raft.NodeID(t.replaces), bestInformed(t.nodes).status
	_, isMember := memberOf(s, old)
	if now, _ := memberOf(s, member.ID); !isMember && now.Role != raft.Voter && s.Leader != "" { // the handler would take it for a repetition
		return fmt.Errorf(`%s knows no member %q, and nothing is changed: see "raftctl members"`, s.ID, old)
	}
	defer t.showProgress(ctx, member.ID)()
	return t.change(ctx, memberRequest(member, old), fmt.Sprintf("%s has replaced %s.", member.ID, old))
}

// isUnreachable reports whether a member is known not to answer. The handler accepts any address for such a
// member, which may be about to move.
func (t *tool) isUnreachable(ctx context.Context, id raft.NodeID) bool {
	members, _ := t.clusterStatus(ctx, bestInformed(t.nodes)) // the change is made in any case
	return slices.ContainsFunc(members, func(m raft.MemberStatus) bool { return m.Member.ID == id && m.Err != nil })
}

func (t *tool) promote(ctx context.Context) error {
	n := bestInformed(t.nodes)
	s := n.status
	if n.err != nil {
		return n.err
	} else if s.Leader == "" {
		return failf(exitUnhealthy, "%s knows no leader, so its members may be out of date: ask another node", s.ID)
	}
	id := t.args[0]
	m, ok := memberOf(s, raft.NodeID(id))
	if !ok {
		return fmt.Errorf(`%s knows no member %q: see "raftctl members"`, s.ID, id)
	}
	answer, err := t.ensure(ctx, raft.Member{ID: m.ID, Role: raft.Voter})
	if err != nil {
		return err
	}
	return t.printf(answer, "%s is a voter.", id)
}

func (t *tool) remove(ctx context.Context) error {
	id := t.args[0]
	return t.change(ctx, request{method: http.MethodDelete, path: fmt.Sprint("/members/", url.PathEscape(id), "?force=", t.force)}, id+" is removed.")
}

func (t *tool) transfer(ctx context.Context) error {
	to, done := "", "Leadership is handed over."
	if len(t.args) > 0 {
		to, done = t.args[0], t.args[0]+" leads."
	}
	return t.change(ctx, post("/transfer?to="+url.QueryEscape(to), nil), done)
}

func (t *tool) snapshot(ctx context.Context) error {
	var answer struct {
		ID    raft.NodeID `json:"id"`
		Index raft.Index  `json:"index"`
	}
	nodes := slices.DeleteFunc(slices.Clone(t.nodes), node.isWitness)
	if len(nodes) == 0 {
		return failf(exitUnhealthy, "only the witness %s answers, which takes no snapshots and compacts its log by itself", t.nodes[0].status.ID)
	}
	if err := t.call(ctx, nodes, post("/snapshot", nil), &answer); err != nil {
		return err
	}
	return t.printf(answer, "The newest snapshot of %s covers entry %d.", answer.ID, answer.Index)
}

func memberOf(s raft.Status, id raft.NodeID) (raft.Member, bool) {
	for _, m := range s.Members {
		if m.ID == id {
			return m, true
		}
	}
	return raft.Member{}, false
}
