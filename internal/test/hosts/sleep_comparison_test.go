package hosts_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// forgetful has a checksum, and restores no snapshot.
type forgetful struct{ *recorder }

func (s forgetful) Checksum() (uint64, error) { return uint64(len(s.Seen())), nil }
func (forgetful) Restore([]byte) error        { return nil }

const compareInterval = 10 * time.Second

var comparing = options{open: func(_ raft.NodeID, _ raft.GroupID, c *raft.Config, r *recorder) (raft.StateMachine, error) {
	c.CompareInterval = compareInterval
	return forgetful{r}, nil
}}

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

// flaky fails to compute a checksum while it is told to.
type flaky struct {
	forgetful
	fails *atomic.Bool
}

func (s flaky) Checksum() (uint64, error) {
	if s.fails.Load() {
		return 0, errors.New("no checksum")
	}
	return s.forgetful.Checksum()
}

func TestSleepersRepeatAComparisonThatTheLeaderHasMissed(t *testing.T) {
	t.Parallel()
	fails := map[raft.NodeID]*atomic.Bool{"a": {}, "b": {}, "c": {}}
	o := options{open: func(id raft.NodeID, _ raft.GroupID, c *raft.Config, r *recorder) (raft.StateMachine, error) {
		c.CompareInterval = compareInterval
		return flaky{forgetful{r}, fails[id]}, nil
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		_, _ = f.recorder("a", 1).Apply([]byte("diverges"))
		fails["a"].Store(true)
		time.Sleep(compareInterval + 2*time.Second)
		fails["a"].Store(false)
		time.Sleep(compareInterval)
		require.Equal(t, []raft.NodeID{"a"}, f.node("b", 1).Status().Comparison.Differing)
	})
}
