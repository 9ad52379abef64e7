package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica/budget"
	"github.com/raft/raft/internal/store/wal"
)

func TestElectionsWithCallersLeaveEveryFourthPlaceToOthers(t *testing.T) {
	places := &NewBudgets(1<<20, 1<<20).Elections
	places.Size = 1
	var holder *budget.Claim
	order := ""
	join := func(name string) *budget.Claim {
		c := &budget.Claim{Slots: places}
		c.Wake = func() { holder, order = c, order+name }
		c.Want(true)
		return c
	}
	for _, idle := range []string{"1", "2", "3"} {
		join(idle)
	}
	for range 11 {
		join("u").Hurry()
		join("u").Hurry()
		holder.Want(false)
	}
	require.Equal(t, "1uuu2uuu3uuu", order)
}

// savingEnv does something in the middle of each turn that begins a write.
type savingEnv struct {
	*manualEnv
	meanwhile func()
}

func (e savingEnv) Save(batch proto.SaveBatch) {
	e.meanwhile()
	e.manualEnv.Save(batch)
}

func TestEntriesCountForOtherGroupsBeforeTheirTurnEnds(t *testing.T) {
	leader, follower := newLoneCaller(t), newBusyFollower(t)
	follower.after(follower.finishAll)
	for l, add := range map[*loneCaller]func(){leader: leader.propose, follower.loneCaller: func() { follower.receive("z") }} {
		b := NewBudgets(1<<20, 1<<20)
		b.LogBytes = 1 << 20
		var seen int64
		l.share = newShare(b, b.Account(1), l.env.Wake)
		l.Replica.env = savingEnv{l.env, func() { seen = b.Account(2).Take(0).All }}
		l.after(add)
		require.Greater(t, seen, int64(wal.RunOverhead), "as much as the entry will count once it is written")
		require.Equal(t, b.Account(2).Take(0).All, seen)
	}
}

func TestHostWithLateTurnsBeginsFewerElectionsUntilItIsFastAgain(t *testing.T) {
	b := NewBudgets(1<<20, 1<<20)
	shares := make([]*share, 2*MaxElections)
	for i := range shares {
		shares[i] = newShare(b, b.Account(uint64(i)), func() {})
		shares[i].hold(part.Demand{Elects: true})
	}
	elect := func(late time.Duration) {
		for range 2 {
			for _, s := range shares {
				if s.election.IsHeld() {
					s.noteLate(late, time.Second)
					s.hold(part.Demand{})
					s.hold(part.Demand{Elects: true})
				}
			}
		}
	}
	elect(time.Second / 10)
	require.Equal(t, 192, b.Elections.Taken(), "the other slots are for groups with callers")
	elect(time.Second / 4)
	require.Equal(t, 6, b.Elections.Taken())
	elect(0)
	require.Equal(t, 192, b.Elections.Taken())
}
