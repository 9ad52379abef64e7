package raft

import (
	"context"
	"encoding/json"
)

// Calls that one member makes for a caller on another.

// HandleForward implements [Handler].
func (n *Node) HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error) {
	// A call is never forwarded a second time.
	return n.replica.HandleForward(ctx, request, func() ([]byte, error) { return json.Marshal(n.Status()) })
}
