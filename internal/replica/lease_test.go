package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// LS2: readers check the end of a lease against the clock, even if the loop is stalled.
//
// Scenario LS2.
func TestLeaseViewEndsByTheClock(t *testing.T) {
	e := new(manualEnv)
	v := leaseView{clock: e}
	requireRead := func(answered bool, o proto.ReadOptions) {
		t.Helper()
		index, ok := v.read(o)
		require.Equal(t, answered, ok)
		if ok {
			require.Equal(t, proto.Index(7), index)
		}
	}
	requireRead(false, proto.ReadOptions{})
	v.publish(100*time.Millisecond, 7)
	requireRead(true, proto.ReadOptions{MinIndex: 7})
	requireRead(false, proto.ReadOptions{MinIndex: 8})
	requireRead(false, proto.ReadOptions{Level: proto.ReadConfirmed})
	e.clock = 100*time.Millisecond - 1
	requireRead(true, proto.ReadOptions{})
	e.clock++
	requireRead(false, proto.ReadOptions{})
	v.publish(200*time.Millisecond, 7)
	requireRead(true, proto.ReadOptions{})
	v.publish(0, 7)
	requireRead(false, proto.ReadOptions{})
}
