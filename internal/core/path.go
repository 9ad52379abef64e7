package core

import (
	"cmp"
	"time"
)

// Path estimates how much of a large state may be under way: what arrives in the shortest round trip and a little more. So a
// long link is kept full, and on a slow one the entries of other groups wait behind one chunk at most. The zero value
// allows one chunk.
type Path struct {
	bytes   int
	fastest time.Duration // 0: nothing has arrived
}

// queueShare is the fraction of an election timeout for which chunks may wait in queues.
const queueShare = 5

// Measure records the round trip of a chunk, and how many bytes have arrived meanwhile.
func (p *Path) Measure(arrived uint64, took, electionTimeout time.Duration) {
	took = max(took, 1)
	p.fastest = min(cmp.Or(p.fastest, took), took)
	p.bytes = int(min(float64(arrived)*float64(p.fastest+electionTimeout/queueShare)/float64(took), 1<<30))
}

// Chunks returns how many chunks of a size may be under way.
func (p *Path) Chunks(size int) int { return max(1, (p.bytes+size/2)/size) }
