package procedure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Such a node has no header, so it cannot call another.
func TestFoundIsRefusedBetweenTwoDisks(t *testing.T) {
	settings := &Settings{
		Self: proto.Member{ID: "b", Address: "b:1"}, Join: true, ElectionTimeout: time.Second,
		CheckAddress: func(string, []string) error { return nil },
	}
	next := NewFound([]proto.Member{{ID: "a", Address: "a:1"}, settings.Self}, false).Step(&StepContext{Settings: settings})
	require.IsType(t, Finish{}, next)
	require.ErrorIs(t, next.(Finish).Err, proto.ErrNotAccepted)
	require.ErrorContains(t, next.(Finish).Err, "repairs")
}
