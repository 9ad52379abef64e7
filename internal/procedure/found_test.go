package procedure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Such a node has no header, so it cannot call another. It waits for its next disk as long as for any member.
func TestFoundIsRefusedBetweenTwoDisks(t *testing.T) {
	settings := &Settings{
		Self: proto.Member{ID: "b", Address: "b:1"}, Begins: proto.ByWaiting, ElectionTimeout: time.Second,
		CheckAddress: func(string, []string) error { return nil },
	}
	found := NewFound([]proto.Member{{ID: "a", Address: "a:1"}, settings.Self}, false)
	require.IsType(t, Pause{}, found.Step(&StepContext{Settings: settings}))
	next := found.Step(&StepContext{Settings: settings, Now: 10 * settings.ElectionTimeout})
	require.IsType(t, Finish{}, next)
	require.ErrorIs(t, next.(Finish).Err, proto.ErrNotAccepted)
	require.ErrorContains(t, next.(Finish).Err, "is repairing")
}
