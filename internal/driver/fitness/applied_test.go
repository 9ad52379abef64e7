package fitness

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// A follower gets bursts of commands, applies them at a changing pace, and reports as the driver does.
func TestAppliedIsALowerBoundThatCatchesUp(t *testing.T) {
	const tick, heartbeat, timeout, busy = time.Millisecond, 50 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var backlog Backlog
		var wait Wait
		var known Applied
		at := Position{Applied: 1, Commit: 2, HasLeader: true, ElectionTimeout: timeout}
		pace, idleFor := 1, time.Duration(0)
		for now := tick; idleFor < 2*timeout+2*heartbeat; now += tick {
			if now < busy && random.IntN(100) == 0 {
				at.Commit, pace = at.Commit+proto.Index(random.IntN(30)), 1+random.IntN(int(1+seed))
			}
			if at.Applied < at.Commit && random.IntN(pace) == 0 {
				at.Applied++
			}
			if now >= busy && at.Applied == at.Commit {
				idleFor += tick
			}
			at.Last, at.LeaderHeardAt = at.Commit, now
			backlog.Confirm(at.Commit)
			backlog.Update(now, at)
			wait.Update(now, at.Applied, at.Commit)
			if now%heartbeat == 0 {
				known.Read(now, Report{at.Commit, backlog.Penalty(now, at, false), wait.Worst(now), timeout})
				require.LessOrEqual(t, known.Index, at.Applied, "seed %d at %v", seed, now)
			}
		}
		require.Equal(t, at.Applied, known.Index, "seed %d", seed)
	}
}

func TestRestartVoidsWhatWasApplied(t *testing.T) {
	var known Applied
	known.Read(time.Second, Report{Commit: 9})
	require.EqualValues(t, 9, known.Index)
	known.Read(time.Minute, Report{Commit: 9, Penalty: Unready, Wait: 1})
	require.Zero(t, known.Index)
}
