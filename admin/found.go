package admin

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
)

const foundForm = `a body such as {"ids":["db1","db2"]}, with a majority of Peers that includes this node`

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
	if conflict := errcode.Among(err, errcode.InvalidConfig, errcode.WrongCluster, errcode.OtherDisk, errcode.Removed); conflict != "" {
		err = conflict.With(err)
	}
	return object{"ids": body.IDs}, err
}
