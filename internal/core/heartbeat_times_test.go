package core

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Overlapping heartbeats are timed separately, so each takes as long as the first.
func TestHeartbeatsUnderWayTogetherAreTimedApart(t *testing.T) {
	p := newProgress("a", 1, 0)
	const took, every, rounds = 60 * time.Millisecond, 5 * time.Millisecond, 200
	for i := range time.Duration(rounds) {
		p.ask(i*every, uint64(i)+1)
		if late := i - took/every; late >= 0 {
			p.answer(i*every, uint64(late)+1, time.Second)
			require.Equal(t, took, p.took)
			require.GreaterOrEqual(t, p.latency(i*every), took)
		}
	}
}
