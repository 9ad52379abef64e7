package admin

import (
	"errors"
	"net/http"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
)

var errDeleteNotAllowed = errcode.Forbidden.Errorf("this handler deletes only replicas that their groups have removed: the application must set admin.Options.AllowDelete")

// onReplica returns the endpoint that does something to the replica of the group in its path.
func onReplica(do func(*http.Request, raft.GroupID) error) change {
	return func(r *http.Request) (object, error) {
		group, err := groupIn(r)
		if err == nil {
			_, err = parseQueryOnly(r, "POST /groups/N/stop, POST /groups/N/start or DELETE /groups/N[?removed=true], sent to the host of the replica")
		}
		if err != nil {
			return nil, err
		}
		return object{"group": group}, do(r, group)
	}
}

// checkReplica returns an error unless the host has a replica of the group, even one that could not be opened.
func (h *hostHandler) checkReplica(group raft.GroupID) error {
	if _, ok := h.host.Node(group); ok || slices.ContainsFunc(h.overview().Groups, func(g raft.GroupStatus) bool { return g.Group == group }) {
		return nil
	}
	return noReplicaError(group)
}

func (h *hostHandler) stopReplica(r *http.Request, group raft.GroupID) error {
	if node, ok := h.host.Node(group); ok {
		return node.Stop(r.Context())
	}
	return h.checkReplica(group)
}

func (h *hostHandler) startReplica(r *http.Request, group raft.GroupID) error {
	err := h.checkReplica(group)
	if err == nil {
		_, err = h.host.Create(r.Context(), group, nil)
	}
	return err
}

// isRemoved reports whether a replica has recorded its removal. It may have stopped for another reason, such as damage.
func (h *hostHandler) isRemoved(group raft.GroupID) bool {
	return slices.ContainsFunc(h.host.Overview(raft.ReadyOptions{}).Groups, func(g raft.GroupStatus) bool { return g.Group == group && g.State == raft.GroupRemoved })
}

// deleteReplica does not stop a replica that it takes for removed. So Delete refuses one that a leader has just started again.
func (h *hostHandler) deleteReplica(r *http.Request, group raft.GroupID) error {
	ctx := r.Context()
	mustBeRemoved, err := boolParameter(r.URL.Query(), "removed", false)
	node, ok := h.host.Node(group)
	switch {
	case err != nil:
		return err
	case h.checkReplica(group) != nil: // so the request may be repeated, which completes the erasure
		return h.host.Delete(ctx, group)
	case ok && errors.Is(node.Err(), raft.ErrRemoved), (!ok || node.Err() != nil) && h.isRemoved(group):
	case mustBeRemoved:
		return errcode.NotRemoved.Errorf("the replica does not know of a removal")
	case !h.options.AllowDelete:
		return errDeleteNotAllowed
	}
	if ok { // a replica that has failed may still have readers
		if err := node.Stop(ctx); err != nil {
			return err
		}
	}
	if h.options.Delete != nil {
		return h.options.Delete(ctx, group)
	}
	return h.host.Delete(ctx, group)
}
