package hosts_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// growFromA founds a group on a alone, and adds b and c.
func (f *fleet) growFromA(group raft.GroupID) {
	f.t.Helper()
	f.create("a", group, "a")
	f.propose(group, "first")
	require.NoError(f.t, f.leading(group).AddVoter(f.context(), fixture.Member("b")))
	require.NoError(f.t, f.leading(group).AddVoter(f.context(), fixture.Member("c")))
	f.awaitEqual(group, abc...)
}

func TestReplicasThatDoNotRunPreventASecondFounding(t *testing.T) {
	t.Parallel()
	const long = 3 * convergeTime
	restart := func(f *fleet, open func() error) {
		f.crash("b", "c")
		f.options.open = func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			if id == "a" {
				return r, nil
			}
			return r, open()
		}
		for _, id := range abc[1:] {
			h := f.build(id)
			go func() { _ = h.Start(f.t.Context()) }()
		}
	}
	for name, silence := range map[string]func(*fleet, raft.GroupID, time.Time){
		"slow Open": func(f *fleet, _ raft.GroupID, until time.Time) {
			restart(f, func() error { time.Sleep(time.Until(until)); return nil })
		},
		"failing Open": func(f *fleet, _ raft.GroupID, until time.Time) {
			restart(f, func() error {
				if time.Now().Before(until) {
					return errors.New("its database is locked")
				}
				return nil
			})
		},
		"stopped": func(f *fleet, group raft.GroupID, _ time.Time) {
			require.NoError(f.t, f.node("b", group).Stop(f.context()))
			require.NoError(f.t, f.node("c", group).Stop(f.context()))
		},
	} {
		for _, group := range []raft.GroupID{0, 1} {
			for _, delay := range []time.Duration{0, convergeTime} {
				t.Run(fmt.Sprint(name, ", group ", group, ", Create after ", delay), func(t *testing.T) {
					inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
						f.growFromA(group)
						until := time.Now().Add(long)
						f.network.Isolate("a")
						silence(f, group, until)
						f.wipe("a")
						f.network.Heal()
						time.Sleep(delay)
						n := f.create("a", group, "a")
						time.Sleep(time.Until(until))
						require.Zero(t, n.Status().LastIndex)

						f.create("b", group)
						f.create("c", group)
						require.Equal(t, []string{"first"}, f.awaitEqual(group, abc...))
					})
				})
			}
		}
	}
}

func TestStoppedReplicaKeepsNoOtherGroupFromBeingFounded(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.growFromA(1)
		require.NoError(t, f.node("b", 1).Stop(f.context()))
		require.NoError(t, f.node("c", 1).Stop(f.context()))
		f.wipe("a")
		f.create("a", 2, "a")
		f.propose(2, "founded")
		require.ErrorIs(t, f.create("a", 1).Found(f.context(), fixture.Member("a")), raft.ErrOtherDisk)
	})
}

func TestDeletedReplicaEndsThePulses(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		require.NoError(t, f.node("a", 1).Stop(f.context()))
		f.create("a", 1)
		f.remove("a", 1)
		time.Sleep(electionTimeout)
		require.Empty(t, f.host("a").Status().Peers)
	})
}
