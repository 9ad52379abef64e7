package hosts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// forgetful has a checksum, and restores no snapshot.
type forgetful struct{ *recorder }

func (s forgetful) Checksum() (uint64, error) { return uint64(len(s.seen())), nil }
func (forgetful) Restore([]byte) error        { return nil }

const compareInterval = 10 * time.Second

var comparing = options{open: func(_ raft.NodeID, _ raft.GroupID, c *raft.Config, r *recorder) (raft.StateMachine, error) {
	c.CompareInterval = compareInterval
	return forgetful{r}, nil
}}

func TestSleepersRepeatAnIncompleteComparison(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, comparing, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		_, _ = f.recorder("c", 1).Apply([]byte("diverges"))
		f.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			m, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: ok && m.Kind == raft.ForwardChecksum && (from == "c" || to == "c")}
		})
		time.Sleep(compareInterval + 2*time.Second)
		f.network.Intercept(nil)
		time.Sleep(compareInterval)
		require.Equal(t, []raft.NodeID{"c"}, f.node("a", 1).Status().Comparison.Differing)
		require.Equal(t, "1:degraded 1:unready ", f.states("a")+f.states("c"))
	})
}

func TestSleepersCompareAMemberThatHasRestarted(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(*fleet){
		"host":    func(f *fleet) { f.stop("c"); f.start("c") },
		"replica": func(f *fleet) { require.NoError(f.t, f.node("c", 1).Stop(f.context())); f.create("c", 1) },
	} {
		inBubble(t, 3, comparing, func(t *testing.T, f *fleet) {
			f.sleepOn("a", f.found(1))
			time.Sleep(compareInterval + 2*time.Second)
			_, err := f.node("c", 1).TakeSnapshot(f.context())
			require.NoError(t, err)
			restart(f)
			time.Sleep(compareInterval)
			require.Equal(t, []raft.NodeID{"c"}, f.node("a", 1).Status().Comparison.Differing, name)
		})
	}
}
