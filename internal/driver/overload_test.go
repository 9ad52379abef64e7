package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/inside"
)

// Each refusal costs a heartbeat interval, so a leader that kept its window would hardly get further.
func TestLeaderSendsLessAtOnceToAFollowerThatIsShortOfMemory(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	c := r.core("a")
	p := c.Peer("b")
	sendEight := func() {
		r.hold("a", "b")
		for range 8 {
			r.propose("a", "x")
			r.drain()
		}
	}
	sendEight()
	require.Equal(t, 8, p.Status(r.now).Inflight)
	underWay := p.Status(r.now).InflightBytes
	r.take("a", "b")
	r.do("a", core.AppendLost{To: "b", Term: c.Term(), Err: proto.ErrOverloaded})

	require.Equal(t, underWay/2, *inside.Field[int](p, "narrowBytes"))

	r.release("a", "b")
	r.pass(2 * c.HeartbeatInterval())
	require.Equal(t, c.Log().Last(), p.Match())
	sendEight()
	require.Equal(t, 8, p.Status(r.now).Inflight, "it has caught up, and gets the whole window again")
}
