package rescue

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A leader whose read for a follower has met damage finds another source for what that needs. That is another leader if the cluster can do
// without this one, and otherwise a new snapshot. If it fell silent at once, the others might be no majority, because that follower may
// be returning from a repair itself.

// ReadDamaged reports that a read for a follower has found damage.
type ReadDamaged struct {
	Read core.Event // an EntriesRead or a ChunkRead
}

func (ReadDamaged) IsEvent() {}

type failedRead struct {
	read       core.Event
	since      time.Duration
	until      time.Duration // it waits for another leader until then, and afterwards for a rescue or for the word of a majority
	isReplaced bool          // its file, by a rescue
}

// Reads says what becomes of failed reads.
type Reads struct {
	Obsolete []core.Event // the core decides anew what their followers need
	Fatal    []core.Event // the core gets them, and stops the node
}

// handoverTimeouts is for how many election timeouts a node that can be repaired tries to hand over.
const handoverTimeouts = 20

// NoteRead records a failed read.
func (d *Damage) NoteRead(t *part.Turn, read core.Event) {
	d.note(t)
	failed := failedRead{read: read, since: t.Now, until: t.Now}
	if t.Settings().Repairs {
		failed.until += handoverTimeouts * t.ElectionTimeout()
	}
	d.reads = append(d.reads, failed)
}

// decideReads lets a read stop its leader only once a majority without that has answered since. An earlier answer may be that of a voter
// which has just failed.
func (d *Damage) decideReads(t *part.Turn, handedOut proto.Index) (decided Reads) {
	d.reads = slices.DeleteFunc(d.reads, func(r failedRead) bool {
		canRescue := t.Serves() && !t.WithholdsState() && stateCovers(t, r.read, handedOut)
		switch {
		case !t.Leads() || r.isReplaced || isCovered(t, r.read):
			decided.Obsolete = append(decided.Obsolete, r.read)
			return true
		case canRescue && d.hasBegun, t.Now < r.until:
		case !canRescue || othersAreMajority(t, t.Now-r.until):
			decided.Fatal = append(decided.Fatal, r.read)
			return true
		case !othersAreMajority(t, t.ElectionTimeout()):
			d.begin(t, "a follower needs the damaged data, and the majority needs this node")
		}
		return false
	})
	return decided
}

// isCovered reports whether a later snapshot has taken the place of the bytes that a read was for.
func isCovered(t *part.Turn, read core.Event) bool {
	if chunk, isOfFile := read.(core.ChunkRead); isOfFile {
		return chunk.ID.Index < t.Snapshot().Index
	}
	return read.(core.EntriesRead).First < t.Log().FirstKept()
}

// stateCovers reports whether a snapshot of the present state could.
func stateCovers(t *part.Turn, read core.Event, handedOut proto.Index) bool {
	entries, isOfLog := read.(core.EntriesRead)
	limit, isAmidRestore := t.SnapshotLimit()
	return !isOfLog || entries.First <= limit || !isAmidRestore && entries.First <= handedOut
}

// othersAreMajority reports whether the voters that have answered this leader within a time are a majority without it.
func othersAreMajority(t *part.Turn, within time.Duration) bool {
	silent := t.SilentVoters(t.Now, within, t.Configuration())
	return core.HasMajorityWithout(t.Configuration(), append(silent, t.ID()), 0)
}

// IsAwaited reports whether a follower waits for damaged data.
func (d *Damage) IsAwaited() bool { return len(d.reads) > 0 }

// FailsFollower reports whether one has done so for an election timeout, in which no snapshot has replaced them.
func (d *Damage) FailsFollower(t *part.Turn) bool {
	return d.IsAwaited() && t.Now < d.reads[0].until && t.Now >= d.reads[0].since+t.ElectionTimeout()
}
