package budget

import (
	"testing"

	"github.com/stretchr/testify/require"
)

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
