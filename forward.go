package raft

import (
	"context"
	"encoding/json"
)

// Calls that one member makes for a caller on another.

// HandleForward answers a call that another member has forwarded to its leader. It is for the
// transport. It never forwards a call again. An error means that nothing was accepted. All other
// outcomes are in the response.
func (n *Node) HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error) {
	return n.replica.HandleForward(ctx, request, func() ([]byte, error) { return json.Marshal(n.Status()) })
}
