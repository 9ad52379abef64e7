package main

import (
	"cmp"
	"slices"
	"time"
)

// largestStateMiB is the size of the largest state, unless -state names another.
const largestStateMiB = 4096

// defaultMoveLimit is twice what the largest state needs at the default rate limit, with the log that grows meanwhile.
const defaultMoveLimit = 6 * time.Minute

// moveCase tells the rows of moves apart.
type moveCase string

const (
	largeMove   moveCase = "large"
	smallMove   moveCase = "small"
	limitedMove moveCase = "limited" // at the default SnapshotRate
	farMove     moveCase = "far"
	noMove      moveCase = "written" // three hosts take commands in sessions
)

func moveRows() []row {
	const large, small, writeRate = largestStateMiB << 20, 400 << 20, 8 << 20
	all := []row{
		{Move: largeMove, Members: newcomer + 1, StateBytes: large, WriteRate: writeRate, Callers: 256},
		{Move: smallMove, Members: newcomer + 1, StateBytes: small, WriteRate: writeRate, Callers: 256},
		{Move: limitedMove, Members: newcomer + 1, StateBytes: large, WriteRate: writeRate, Callers: 256},
		{Move: farMove, Members: newcomer + 1, StateBytes: small, RoundTrip: 70 * time.Millisecond},
		{Move: noMove, StateBytes: large / 2, Callers: 64},
	}
	for i := range all {
		all[i].Kind, all[i].Groups, all[i].Bytes = move, 1, valueBytes
	}
	return all
}

// isCompared reports whether other peers than this library are measured in the row.
func (c moveCase) isCompared() bool { return c == largeMove || c == smallMove }

// scaled returns the row with its state in proportion to a largest one of so many MiB. 0 keeps the size.
func (r row) scaled(largestMiB int) row {
	values := r.StateBytes / valueBytes * cmp.Or(largestMiB, largestStateMiB) / largestStateMiB
	r.StateBytes = values * valueBytes
	return r
}

var moveCosts = table{"Moving a replica", "", slices.Concat(
	moveLines(stateMiB, 0, "state, MiB", largeMove, smallMove, limitedMove, farMove, noMove),
	moveLines(viewsWritten, 0, "snapshots written", largeMove, smallMove, limitedMove, farMove),
	moveLines(restoresBegun, 0, "snapshots restored", largeMove, smallMove, limitedMove, farMove),
	moveLines(moveSeconds, 2, "the move, s", largeMove, smallMove, limitedMove),
	moveLines(loadedPipeSeconds, 2, "the pipe beside the same writes, s", largeMove, smallMove),
	moveLines(arrivedSeconds, 2, "the move until the restore begins, s", largeMove, limitedMove),
	moveLines(restoredSeconds, 2, "the move until the restore ends, s", largeMove, limitedMove),
	moveLines(secondsPerGiB, 1, "the move, s per GiB", largeMove, smallMove),
	moveLines(writeRate, 1, "writes during the move, MiB/s", largeMove, smallMove, limitedMove),
	moveLines(p99Before, 1, "99th percentile of writes before the move, ms", largeMove, limitedMove),
	moveLines(p99During, 1, "the same during the move, ms", largeMove, limitedMove),
	moveLines(p99Factor, 2, "during divided by before", largeMove, limitedMove),
	moveLines(senderHeap, 1, "peak live heap of the sender, MiB", largeMove, smallMove, limitedMove),
	moveLines(senderHeapRise, 1, "its rise on the sender, MiB", largeMove, smallMove, limitedMove),
	moveLines(receiverHeap, 1, "peak live heap of the receiver, MiB", largeMove, smallMove, limitedMove),
	moveLines(receiverHeapRise, 1, "its rise on the receiver, MiB", largeMove, smallMove, limitedMove),
	moveLines(snapshotRate, 1, "snapshot over a round trip of 70 ms, MiB/s", farMove),
	moveLines(writtenPerByte, 2, "bytes written for each byte of commands in sessions", noMove),
	moveLines(compactions, 0, "compactions meanwhile", noMove),
)}.byRow()

// moveLines returns a line for each of some rows.
func moveLines(m metric, digits int, label string, cases ...moveCase) []line {
	return slices.DeleteFunc(linesNamed(m, digits, move, "%s: "+label), func(l line) bool {
		return !slices.Contains(cases, l.row.Move)
	})
}

// byRow returns the table with the lines of each row together.
func (t table) byRow() table {
	slices.SortStableFunc(t.lines, func(a, b line) int { return slices.Index(rows, a.row) - slices.Index(rows, b.row) })
	return t
}
