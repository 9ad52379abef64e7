package replica

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/replica/budget"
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
