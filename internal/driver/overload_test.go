package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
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
	r.take("a", "b")
	r.do("a", core.AppendLost{To: "b", Term: c.Term(), Err: proto.ErrOverloaded})
	r.pass(heartbeatInterval)
	r.acknowledge("a", "b", p.Match()) // ends the probe
	require.Less(t, p.Status(r.now).Inflight, 8)
	r.release("a", "b")
	r.pass(2 * c.HeartbeatInterval())
	require.Equal(t, c.Log().Last(), p.Match())
	sendEight()
	require.Equal(t, 8, p.Status(r.now).Inflight, "it has caught up, and gets the whole window again")
}
