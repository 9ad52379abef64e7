package budget

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGreedyUsersLeaveRoom(t *testing.T) {
	pool := &Pool{Size: 1200}
	loans := make([]Loan, 5)
	for users := 1; users <= len(loans); users++ {
		loans[users-1].Pool = pool
		for range 100 { // they return all, and borrow as much as they may
			for i := range users {
				for loans[i].Set(0); loans[i].Fits(1); {
					loans[i].Add(1)
				}
			}
		}
		for i := range users {
			require.InDelta(t, 3600/(4*users+2), loans[i].bytes, 2)
		}
		require.InDelta(t, 3600*users/(4*users+2), pool.Used(), 3)
	}
	for i := range loans {
		loans[i].End()
		loans[i].Add(7)
	}
	require.Zero(t, pool.Used())
}

func TestEachUserHasItsFloorBesideGreedyOnes(t *testing.T) {
	const users = 30
	pool := &Pool{Size: 12000}
	pool.SetUsers(users)
	for range users {
		loan := Loan{Pool: pool}
		require.GreaterOrEqual(t, loan.Limit(), 100)
		loan.Set(loan.Limit())
	}
	require.LessOrEqual(t, pool.Used(), pool.Size)
}

func TestOneAmountAlwaysFits(t *testing.T) {
	pool := &Pool{Size: 10}
	first, second := Loan{Pool: pool}, Loan{Pool: pool}
	require.True(t, first.Fits(100))
	first.Add(100)
	require.False(t, first.Fits(1))
	require.Zero(t, second.Limit())
	require.True(t, second.Fits(100))
}

func TestSlotsAreGivenInOrder(t *testing.T) {
	slots := &Slots{Size: 2}
	var woken []int
	claims := make([]Claim, 6)
	for i := range claims {
		claims[i].Slots, claims[i].Wake = slots, func() { woken = append(woken, i) }
	}
	for i := range 5 {
		claims[i].Want(true)
		claims[i].Want(true)
	}
	require.False(t, claims[5].Try(false))
	claims[2].Want(false) // it leaves the line
	claims[1].Want(false)
	claims[0].Want(false)
	require.Equal(t, []int{0, 1, 3, 4}, woken)
	require.Equal(t, []bool{false, false, true, true}, []bool{claims[1].IsHeld(), claims[2].IsHeld(), claims[3].IsHeld(), claims[4].IsHeld()})
	claims[3].Want(false)
	require.False(t, claims[5].IsHeld(), "it has not waited in line")
	require.True(t, claims[5].Try(false))
	require.Equal(t, 2, slots.Taken())
}
