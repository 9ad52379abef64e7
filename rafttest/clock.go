package rafttest

import (
	"math/rand/v2"
	"sync"
	"time"
)

// commandPause is the longest time between two commands of a simulated client, or of a sequence.
const commandPause = 150 * time.Millisecond

// drawTimes has the simulated time of each command that is being drawn, by its *rand.Rand.
var drawTimes sync.Map

// Elapsed returns the simulated time, for commands that carry a time. Call it in the function that generates
// commands, and pass that function's argument as r. The time starts at 0 in each run of [Simulate] and in each
// sequence of [TestStateMachine], and never goes back. Outside a call from one of these two, Elapsed returns 0.
func Elapsed(r *rand.Rand) time.Duration {
	stored, _ := drawTimes.Load(r)
	now, _ := stored.(time.Duration)
	return now
}

// drawAt draws a command at a simulated time.
func drawAt(now time.Duration, command func(*rand.Rand) []byte, r *rand.Rand) []byte {
	drawTimes.Store(r, now)
	defer drawTimes.Delete(r)
	return command(r)
}
