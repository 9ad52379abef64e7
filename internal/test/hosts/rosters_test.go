package hosts_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func (f *fleet) groupOn(id raft.NodeID, group raft.GroupID) raft.GroupStatus {
	groups := f.overview(id).Groups
	return groups[slices.IndexFunc(groups, func(g raft.GroupStatus) bool { return g.Group == group })]
}

// poisonable returns options under which the command "poison" panics on the hosts that have not been mended.
func poisonable(isMended map[raft.NodeID]*atomic.Bool) options {
	for _, id := range abc {
		isMended[id] = new(atomic.Bool)
	}
	return options{open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		panics := !isMended[id].Load()
		r.before = func(command []byte) {
			if panics && string(command) == "poison" {
				panic("poison")
			}
		}
		return r, nil
	}}
}

func TestPoisonedGroupHoldsUpNoUpdate(t *testing.T) {
	t.Parallel()
	for _, order := range [][]raft.NodeID{{"a", "b", "c"}, {"c", "b", "a"}} {
		isMended := map[raft.NodeID]*atomic.Bool{}
		inBubble(t, 3, poisonable(isMended), func(t *testing.T, f *fleet) {
			groups := f.found(2)
			_, err := f.makeLeader(1, "a").Propose(f.context(), []byte("poison"))
			require.Error(t, err)
			for _, id := range order {
				time.Sleep(20 * electionTimeout)
				if id == order[2] { // the group serves again, and cannot do without the mended hosts
					f.awaitReady(order[:2]...)
					require.ErrorContains(t, f.unready(id), "group 1")
				} else {
					f.eventually("all hosts are ready", f.areAllReady)
				}
				if id == order[0] {
					require.Contains(t, f.groupOn(id, 1).Reason, "holds up no update")
				}
				isMended[id].Store(true)
				f.stop(id)
				f.start(id)
				f.propose(2, "during the update")
			}
			f.awaitWhole(groups...)

			require.NoError(t, f.node("c", 1).Stop(f.context()))
			time.Sleep(20 * electionTimeout)
			require.False(t, f.areAllReady(), "the group counts again")
		})
	}
}

func TestFailureOfOneReplicaHoldsUpAnUpdate(t *testing.T) {
	t.Parallel()
	isMended := map[raft.NodeID]*atomic.Bool{}
	o := poisonable(isMended)
	isMended["a"].Store(true)
	isMended["b"].Store(true)
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(2)
		_, err := f.makeLeader(1, "a").Propose(f.context(), []byte("poison"))
		require.NoError(t, err)
		time.Sleep(40 * electionTimeout)
		require.Error(t, f.unready("c"))
		require.Error(t, f.unready("a"))
	})
}

func TestCreateOfAnEndedGroupSaysSo(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		f.found(2)
		f.end(1)
		for _, id := range abc {
			_, err := f.host(id).Create(f.context(), 1, peers(abc...))
			require.ErrorIs(t, err, raft.ErrOtherDisk)
			require.ErrorContains(t, err, "group 1 has ended")
			require.False(t, f.has(id, 1))
		}
		f.wipe("c")
		_, err := f.host("a").Create(f.context(), 1, peers(abc...))
		require.ErrorContains(t, err, "group 1 has ended")
		f.awaitWhole(2)
		f.remove("c", 2)
		f.create("c", 2, abc...) // that group lives
		f.awaitWhole(2)
	})
}
