package state

import "github.com/raft/raft/internal/driver/part"

// Obstacle returns why no view can be had at present, or "".
func (o *Owner) Obstacle(t *part.Turn) string {
	switch {
	case o.Hangs(t):
		return "the state machine hangs"
	case o.pausesBriefly(t):
		return o.lastError
	default:
		return ""
	}
}
