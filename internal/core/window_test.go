package core

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSlowFollowerGetsSmallerBatchesAndMoreTime(t *testing.T) {
	c := &Core{settings: Settings{MaxBatchBytes: 1000, ElectionTimeout: time.Second}}
	p := newProgress("a", 1, 0)
	p.slow = 1
	require.Equal(t, 250, c.batchBytes(p))
	require.Equal(t, 4*time.Second, c.ackTimeout(p, 512<<10), "half as fast a link")
	p.slow = 2
	require.Equal(t, 1000/16, c.batchBytes(p))
}

func TestNarrowedWindowHoldsHalfOfWhatWasUnderWay(t *testing.T) {
	c := &Core{settings: Settings{MaxInflightMessages: 64, MaxInflightBytes: 1 << 20}}
	p := newProgress("a", 1, 0)
	p.probing, p.inflight, p.bytes = false, make([]inflightAppend, 1), 800
	p.narrow(8)
	p.bytes = 399
	require.True(t, c.windowHasRoom(p))
	p.bytes = 400
	require.False(t, c.windowHasRoom(p))
	p.match = 8
	require.True(t, c.windowHasRoom(p), "it has caught up")
}

func TestLimitOfTheDriverOnlyNarrowsTheOpening(t *testing.T) {
	c := &Core{settings: Settings{MaxBatchBytes: 1000}}
	p := newProgress("a", 1, 5)
	require.Equal(t, opening{bytes: 1000, from: 5}, c.openingFor(0, p))
	c.SetLimit(p, Limit{SendAt: 9, BatchBytes: 10})
	require.Equal(t, opening{bytes: 10, from: 9}, c.openingFor(0, p))
	c.SetLimit(p, Limit{SendAt: 1, BatchBytes: 2000})
	require.Equal(t, opening{bytes: 1000, from: 5}, c.openingFor(0, p))
}
