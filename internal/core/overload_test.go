package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Each refusal costs a heartbeat interval, so a leader that kept its window would hardly get further.
func TestLeaderSendsLessAtOnceToAFollowerThatIsShortOfMemory(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	c := r.core("a")
	p := c.peer("b")
	sendEight := func() {
		r.hold("a", "b")
		for range 8 {
			r.propose("a", "x")
			r.drain()
		}
	}
	sendEight()
	require.Len(t, p.inflight, 8)
	underWay := p.bytes
	r.take("a", "b")
	r.do("a", AppendLost{"b", c.currentTerm, proto.ErrOverloaded})

	hasRoomBeside := func(bytes int) bool {
		other := *p
		other.probing, other.inflight, other.bytes = false, make([]inflightAppend, 1), bytes
		return c.windowHasRoom(&other)
	}
	require.True(t, hasRoomBeside(underWay/2-1))
	require.False(t, hasRoomBeside(underWay/2))

	r.release("a", "b")
	r.pass(2 * c.settings.HeartbeatInterval)
	require.Equal(t, c.log.Last(), p.match)
	sendEight()
	require.Len(t, p.inflight, 8, "it has caught up, and gets the whole window again")
}
