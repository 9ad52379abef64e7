package rpc

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// Many streams on one connection.

func TestRefusalOvertakesAnswersAndEndsOnlyItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startPipePair(t, time.Second, time.Second)
		b.handler.begin = func(m *testMessage, respond func(*testMessage, error)) {
			switch m.Number {
			case 1: // it waits for the disk
			case 2:
				respond(nil, errOverloaded)
			default:
				respond(m, nil)
			}
		}
		full, other := a.open("b"), a.open("b")
		require.True(t, full.send(1, 1) && full.send(2, 1))
		require.ErrorIs(t, testenv.Await(t, full.closed, "the refusal"), errOverloaded)
		require.True(t, other.send(3, 1))
		testenv.Await(t, other.responses, "an answer")
		require.Equal(t, uint64(1), a.Stats().Dialed)
	})
}

func TestStreamsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startPipePair(t, time.Second, time.Second)
		var mu sync.Mutex
		var order []uint64
		isReading := make(chan struct{})
		b.handler.begin = func(m *testMessage, respond func(*testMessage, error)) {
			<-isReading
			mu.Lock()
			order = append(order, m.Number)
			mu.Unlock()
			respond(&testMessage{Number: m.Number}, nil)
		}
		flood, other := a.open("b"), a.open("b")
		for number := range uint64(50) {
			require.True(t, flood.send(number, streamTurn/2))
			synctest.Wait()
		}
		require.True(t, other.send(100, 1))
		close(isReading)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		at := slices.Index(order, 100)
		require.LessOrEqual(t, at, 5)
		require.Len(t, order, 51)
		require.True(t, slices.IsSorted(slices.Delete(order, at, at+1)), "each stream keeps its order")
	})
}
