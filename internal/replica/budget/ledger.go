package budget

import (
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/driver/part"
)

// Ledger divides the volume and the LogBytes of a host among its groups. docs/internals/disk-space.md has the rules.
type Ledger struct {
	LogBytes int64
	Groups   atomic.Int64
	Volume   atomic.Pointer[Volume] // nil: its size is unknown
	Lacking  atomic.Int64           // replicas with [part.Demand.LacksSpace]

	logs  atomic.Int64 // the sum of Account.counted
	space atomic.Int64 // the sum of [part.Demand.Space]

	accounts sync.Map // by the key of the log
}

// Volume is what the last measurement has found.
type Volume struct {
	Writable int64 // by all logs
	Unused   int64 // the part that witnesses may count on
	ShortAt  int64 // the logs must be compacted once they keep more
}

// Account is one log in a ledger. It outlasts the replicas of its group, as the entries do.
type Account struct {
	ledger       *Ledger
	space, lacks int64 // belong to the replica

	mu                      sync.Mutex // guards what follows
	kept, unwritten, pinned int64
	counted                 int64 // what those add to the logs
}

// Account returns that of a log.
func (l *Ledger) Account(key uint64) *Account {
	a, isKnown := l.accounts.Load(key)
	if !isKnown {
		a, _ = l.accounts.LoadOrStore(key, &Account{ledger: l})
	}
	return a.(*Account)
}

// Keep records how many bytes of entries the log has on the disk.
func (a *Account) Keep(bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.kept = bytes
	SetPart(&a.ledger.logs, &a.counted, a.countWith(0))
}

// Hold records what a turn has left in use, and returns the rest of what it has taken.
func (a *Account) Hold(d *part.Demand) {
	var lacks int64
	if d.LacksSpace {
		lacks = 1
	}
	SetPart(&a.ledger.space, &a.space, d.Space)
	SetPart(&a.ledger.Lacking, &a.lacks, lacks)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unwritten, a.pinned = d.Unwritten, d.Pinned
	SetPart(&a.ledger.logs, &a.counted, a.countWith(0))
}

func (a *Account) countWith(more int64) int64 { return max(0, a.kept+a.unwritten+more-a.pinned) }

// Take returns the grant of a turn that may append so many bytes. As far as they fit, they count at once, so no other
// turn is granted the same room. Hold must follow.
func (a *Account) Take(bytes int64) part.Grant {
	l := a.ledger
	a.mu.Lock()
	defer a.mu.Unlock()
	for {
		all := l.logs.Load()
		g := a.divide(all)
		taken := min(bytes, g.Bytes)
		if counted := a.countWith(taken); counted == a.counted || l.logs.CompareAndSwap(all, all+counted-a.counted) {
			a.unwritten, a.counted = a.unwritten+taken, counted
			g.OthersSpace, g.Lacking = l.space.Load()-a.space, int(l.Lacking.Load())
			return g
		}
	}
}

// Level returns how long the log is. It counts as full if its commands will soon wait. Any goroutine may call it.
func (a *Account) Level() part.Level {
	a.mu.Lock()
	defer a.mu.Unlock()
	g := a.divide(a.ledger.logs.Load())
	if g.Bytes < a.ledger.LogBytes/64 && a.counted > a.ledger.short() {
		return part.LogFull
	}
	return g.Level
}

// short returns how long any log may be.
func (l *Ledger) short() int64 { return l.LogBytes / 16 / max(1, l.Groups.Load()) }

// divide returns the grant of a log, if all of them count so many bytes.
func (a *Account) divide(all int64) part.Grant {
	l := a.ledger
	limit, groups, short := l.LogBytes, max(1, l.Groups.Load()), l.short()

	// The last eighth is for shorter logs, and half of it for the shortest. Witnesses stop a sixteenth earlier, which
	// is what their smallest windows add up to.
	g := part.Grant{Ceiling: limit - limit/8, Kept: a.kept, Unused: limit/16*13 - all, Window: short, All: all}
	g.Bytes = max(0, g.Ceiling-all, limit-limit/16-2*a.counted-all, short-a.counted, a.pinned-a.kept-a.unwritten)

	// Entries count twice between their write and the next turn, so only the written ones make a log long.
	own, others := max(0, a.kept-a.pinned), all-a.counted
	free, kept := max(0, limit-others-own), others+a.kept
	g.Step = max(1, free/4/groups)
	isShort := false
	if v := l.Volume.Load(); v != nil { // all groups may grow at once
		even := max(1, v.Writable/8/groups)
		g.Step, g.Window, g.Unused, isShort = min(g.Step, even), min(g.Window, even), min(g.Unused, v.Unused), kept > v.ShortAt
	}
	switch {
	case own > max(short, 3*free):
		g.Level = part.LogOverdrawn
	case own > max(short, free):
		g.Level = part.LogFull
	case a.kept+kept > limit/4*3 && a.kept > max(short/2, min(kept/groups-1, free/8)), isShort && a.kept > kept/groups/2:
		g.Level = part.LogLong
	}
	return g
}

// SetPart changes one part of a sum.
func SetPart(sum *atomic.Int64, part *int64, value int64) {
	if value != *part {
		sum.Add(value - *part)
		*part = value
	}
}
