package hosts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// A diverged member keeps a longer log, because it may send no snapshot. That must not make it full for good.
func TestDivergedVoterKeepsItsLogWithinLogBytes(t *testing.T) {
	t.Parallel()
	o := comparing
	o.configure = func(c *raft.HostConfig) { c.LogBytes = 1 << 20 }
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		_, _ = f.recorder("c", 1).Apply([]byte("diverges"))
		time.Sleep(compareInterval + 2*time.Second)
		require.Equal(t, []raft.NodeID{"c"}, f.node("c", 1).Status().Comparison.Differing)

		f.stop("b") // so that each commit needs the diverged voter
		for range 8 {
			_, err := f.node("a", 1).Propose(f.context(), make([]byte, 400<<10))
			require.NoError(t, err)
		}
	})
}
