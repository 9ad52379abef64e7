package admin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/raft/raft"
)

const foundForm = `a body such as {"ids":["db1","db2"]}, with a majority of Peers that includes this node`

// foundConflicts are the errors of Found that come from the state of the nodes, and not from the request.
var foundConflicts = []error{raft.ErrConfig, raft.ErrWrongCluster, raft.ErrOtherDisk, raft.ErrRemoved}

// found begins a cluster with some of the node's Peers. It needs no leader.
func (h *handler) found(r *http.Request) (object, error) {
	var body struct {
		IDs []raft.NodeID `json:"ids"`
	}
	if err := readJSON(r, foundForm, &body); err != nil {
		return nil, err
	}
	if len(body.IDs) == 0 {
		return nil, fmt.Errorf("%w: want %s", errBadRequest, foundForm)
	}
	var members []raft.Member
	for _, id := range body.IDs {
		members = append(members, raft.Member{ID: id})
	}
	err := h.node.Found(r.Context(), members...)
	if errors.Is(err, raft.ErrCannotFollow) {
		err = fmt.Errorf("%w; start all listed members, and repeat this with the same list", err)
	}
	if !errors.Is(err, raft.ErrOutcomeUnknown) && slices.ContainsFunc(foundConflicts, func(conflict error) bool { return errors.Is(err, conflict) }) {
		err = statusError{err, http.StatusConflict}
	}
	return object{"ids": body.IDs}, err
}
