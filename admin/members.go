package admin

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/raft/raft"
)

const memberForm = `a body such as {"id":"n4","address":"10.0.0.4:7000","role":"learner"}, with "metadata" in base64`

// moveTimeout is how long a new address must stay in effect. A leader reverts a wrong one after three heartbeats.
const moveTimeout = 2 * time.Second

// memberRequest is the body of POST /members. Zero fields of Member leave the member's values unchanged.
type memberRequest struct {
	raft.Member
	ClearPriority bool `json:"clear_priority"`
	ClearMetadata bool `json:"clear_metadata"`

	Replaces raft.NodeID `json:"replaces"` // the member whose role it gets
	OnlyAdd  bool        `json:"only_add"` // no member is demoted, moved or given a new incarnation
}

func readMember(r *http.Request) (m memberRequest, err error) {
	if err := readJSON(r, memberForm, &m); err != nil {
		return m, err
	}
	if m.Replaces != "" && (m.Role != 0 || m.ClearPriority || m.ClearMetadata) {
		return m, fmt.Errorf("%w: a member that replaces another gets that one's role, and clears nothing", errBadRequest)
	}
	if m.OnlyAdd && (m.Replaces != "" || m.ClearPriority || m.ClearMetadata) {
		return m, fmt.Errorf("%w: only_add replaces and clears nothing", errBadRequest)
	}
	return m, nil
}

func (h *handler) ensureMember(r *http.Request) (object, error) {
	m, err := readMember(r)
	if err != nil {
		return nil, err
	}
	// Without a leader EnsureMember would wait until the client gives up. The client could then not know that
	// nothing has changed.
	ctx := r.Context()
	waiting, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	leader, err := h.node.WaitForLeader(waiting)
	if err != nil {
		return nil, &raft.NotLeaderError{}
	}
	if m.OnlyAdd {
		return object{"id": m.ID}, h.add(ctx, m.Member)
	}
	if m.Replaces != "" {
		return object{"id": m.ID, "replaces": m.Replaces}, h.node.ReplaceMember(ctx, m.Replaces, m.Member)
	}
	if was := memberIn(h.node.Status(), m.ID); was.ID != "" && m.Address != "" && m.Address != was.Address && h.isReachable(ctx, m.ID) {
		err = h.move(ctx, was, m.Address, leader)
	}
	if err == nil {
		err = h.node.EnsureMember(ctx, m.Member)
	}
	if err == nil && (m.ClearPriority || m.ClearMetadata) {
		err = h.clear(ctx, m)
	}
	return object{"id": m.ID}, err
}

// add has the leader refuse a member that it would have to demote or to move, so no other change can come in between.
func (h *handler) add(ctx context.Context, m raft.Member) error {
	if m.Role == 0 || m.Role == raft.Voter {
		return h.node.AddVoter(ctx, m)
	}
	// AddLearner would accept an address at which nothing answers.
	_, err := h.node.ChangeMembers(ctx, 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: m})
	return err
}

// move gives a running member another address, if it answers there. EnsureMember alone would also accept an
// address to which the member has not moved yet.
func (h *handler) move(ctx context.Context, was raft.Member, address string, leader raft.Leadership) error {
	if was.ID == leader.Leader {
		// No member reports where it reaches the leader, so only the port can be checked.
		if port := portOf(address); port == portOf(leader.Address) || port == portOf(was.Address) {
			return nil
		}
		return fmt.Errorf("%w: %s leads, and its Raft address is %s; to record another port for it, transfer leadership first",
			raft.ErrInvalidChange, was.ID, leader.Address)
	}
	if err := h.node.EnsureMember(ctx, raft.Member{ID: was.ID, Address: address}); err != nil {
		return err
	}
	if err := pause(ctx, moveTimeout); err != nil {
		return err
	}
	if h.isReachable(ctx, was.ID) && memberIn(h.node.Status(), was.ID).Address == address {
		return nil
	}
	if memberIn(h.node.Status(), was.ID).Address == address {
		if err := h.node.EnsureMember(ctx, raft.Member{ID: was.ID, Address: was.Address}); err != nil {
			return &raft.OutcomeUnknownError{Cause: err}
		}
	}
	return fmt.Errorf("%w: %s does not answer at %s, and stays at %s: want its Raft address", raft.ErrInvalidChange, was.ID, address, was.Address)
}

// portOf returns the port of an address, or "" if it has none.
func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

func (h *handler) isReachable(ctx context.Context, id raft.NodeID) bool {
	return slices.ContainsFunc(h.node.ClusterStatus(ctx), func(m raft.MemberStatus) bool { return m.Member.ID == id && m.Err == nil })
}

// clear sets fields of a member to zero, which EnsureMember cannot.
func (h *handler) clear(ctx context.Context, request memberRequest) error {
	if _, err := h.node.ReadIndex(ctx); err != nil {
		return err
	}
	s := h.node.Status()
	was := memberIn(s, request.ID)
	m := was
	if request.ClearPriority {
		m.Priority = 0
	}
	if request.ClearMetadata {
		m.Metadata = nil
	}
	if m.Priority == was.Priority && len(m.Metadata) == len(was.Metadata) {
		return nil
	}
	_, err := h.node.ChangeMembers(ctx, s.ConfigurationIndex, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
	return err
}

// memberIn returns a member, or the zero value.
func memberIn(s raft.Status, id raft.NodeID) raft.Member {
	for _, m := range s.Members {
		if m.ID == id {
			return m
		}
	}
	return raft.Member{}
}

func (h *handler) removeMember(r *http.Request) (object, error) {
	id := raft.NodeID(r.PathValue("id"))
	query, err := parseQueryOnly(r, "DELETE /members/ID[?force=true]", "force")
	if err != nil {
		return nil, err
	}
	force, err := boolParameter(query, "force", false)
	switch {
	case err != nil:
	case force:
		_, err = h.node.ChangeMembers(r.Context(), 0, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: id}, Force: true})
	default:
		err = h.node.RemoveMember(r.Context(), id)
	}
	return object{"id": id}, err
}
