package driver

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// The callers that wait for their commands.

// commands is what a driver knows of those that it has appended.
type commands struct {
	waiting []WaitingRun // by index

	// Only on a leader.
	last            proto.Index
	unfinished      []batchSize // the batches that are not yet both applied and on its own disk, in order
	unfinishedBytes int         // their sizes added up
	finishedBytes   int64       // of all that have left that list
}

// batchSize is the size of a batch in the log; see [CommandBatch.Size].
type batchSize struct {
	last  proto.Index
	bytes int
}

// finish removes the batches up to an entry. The followers may be faster than the leader's own disk.
func (c *commands) finish(upTo proto.Index) {
	for len(c.unfinished) > 0 && c.unfinished[0].last <= upTo {
		c.unfinishedBytes -= c.unfinished[0].bytes
		c.finishedBytes += int64(c.unfinished[0].bytes)
		c.unfinished = c.unfinished[1:]
	}
}

// CommandBatch is a run of commands for a leader to append. Its body goes into the log as it is, and
// from there into every frame.
type CommandBatch struct {
	Body      []byte
	Proposals []Proposal
	Term      proto.Term    // the only one in which they may be appended; 0: any
	Appended  proto.EntryID // the first entry, once the log has it
}

// ProposalBytes is what a command counts in addition to its entry, for its place in the queue and
// its waiting caller. Otherwise small commands would take far more memory than the bounds say.
const ProposalBytes = 64

// Size returns what the batch counts against the bounds on memory.
func (b *CommandBatch) Size() int { return len(b.Body) + ProposalBytes*len(b.Proposals) }

// LogBytes returns how much of the disk the batch takes.
func (b *CommandBatch) LogBytes() int { return len(b.Body) + raftlog.RunOverhead }

// Proposal is one command in a batch.
type Proposal struct {
	End    int    // of its entry in the batch's body
	Caller Caller // nil if it has cancelled while the batch was in the inbox
}

// Caller waits for the outcome of a command. The driver only passes it on.
type Caller interface {
	Complete(proto.Result, error)
}

// WaitingRun holds callers that wait for consecutive entries of one term. The log holds these
// entries, and the callers are answered by index.
type WaitingRun struct {
	First     proto.Index
	Term      proto.Term
	Proposals []Proposal
}

func (w WaitingRun) last() proto.Index { return w.First + proto.Index(len(w.Proposals)) - 1 }

// FailedRun holds callers whose waits end with an error.
type FailedRun struct {
	WaitingRun
	Err  error  // returned as it is, or as the cause of an unknown outcome if First is set
	Body []byte // their entries, if they were refused only because another node leads
}

// FailAll ends waits with errors.
func FailAll(runs []FailedRun, end func(Caller, error)) {
	for _, run := range runs {
		for i, p := range run.Proposals {
			err := run.Err
			if run.First > 0 {
				err = &proto.OutcomeUnknownError{Index: run.First + proto.Index(i), Term: run.Term, Cause: run.Err}
			}
			end(p.Caller, err)
		}
	}
}

// ProposalCapacity returns how many bytes of proposals the loop may dequeue. A node that cannot append
// them gets all of them, to refuse them.
func (d *Driver) ProposalCapacity() int {
	switch t := &d.turn; {
	case t.HoldsCalls:
		return 0
	case !t.Serves():
		return math.MaxInt
	case t.Handover() != nil || t.Departure() > 0:
		return 0 // they wait until another node leads, or this one continues
	case t.Restore().IsUnderWay(), d.members.HoldsCommands():
		return 0
	}
	return d.settings.MaxUnappliedBytes - d.commands.unfinishedBytes
}

// NoteWaiting tells the driver the LogBytes of the first batch that stays in the inbox, or 0.
func (d *Driver) NoteWaiting(bytes int) { d.room.NoteWaiting(int64(bytes)) }

// DiskSpace returns how many LogBytes of batches the loop may dequeue. Unlike ProposalCapacity, it must not be exceeded.
func (d *Driver) DiskSpace() int {
	if !d.turn.Serves() {
		return math.MaxInt
	}
	return d.room.Dequeues()
}

// propose appends a batch of commands to the log, or refuses it.
func (d *Driver) propose(b *CommandBatch) {
	if len(b.Proposals) == 0 {
		return
	}
	if refused := d.admit(b); refused.Err != nil {
		refused.Proposals = b.Proposals
		d.work.Failed = append(d.work.Failed, refused)
		return
	}
	t, c := &d.turn, &d.commands
	b.Appended = proto.EntryID{Index: t.Log().Last() + 1, Term: t.Term()}
	d.append(len(b.Body), core.CommandsProposed{Count: len(b.Proposals), Body: b.Body})
	c.waiting = core.Enqueue(c.waiting, WaitingRun{b.Appended.Index, t.Term(), b.Proposals})
	c.unfinished = core.Enqueue(c.unfinished, batchSize{t.Log().Last(), b.Size()})
	c.last, c.unfinishedBytes = t.Log().Last(), c.unfinishedBytes+b.Size()
}

// admit takes the space for a batch, or returns why it is refused. A diverged node says whom to ask, as any follower would.
func (d *Driver) admit(b *CommandBatch) FailedRun {
	t, bytes := &d.turn, int64(b.LogBytes())
	switch err := d.refusalOfAnswers(); {
	case err != nil && t.IsWitness():
		return FailedRun{Err: err}
	case err != nil && (t.Serves() || b.Term != 0):
		return FailedRun{Err: proto.WithSentinel(err, &proto.NotLeaderError{})}
	case err != nil:
		return FailedRun{Err: proto.WithSentinel(err, t.NotLeader())}
	case b.Term != 0 && (b.Term != t.Term() || !t.Leads()): // the error names no leader to forward to
		return FailedRun{Err: fmt.Errorf("%w: the command is bound to term %d, which node %s does not lead any more", proto.ErrNotLeader, b.Term, t.ID())}
	case !t.Leads():
		d.leading.Hurry(t)
		return FailedRun{Err: t.NotLeader(), Body: b.Body}
	case t.Restore().IsUnderWay(): // the batch was dequeued before this node led
		return FailedRun{Err: &proto.NotLeaderError{}}
	case d.room.MayGrantMore(bytes):
		d.witness.Follow(t)
		d.room.Grant(d.spaceFacts())
	}
	if !d.room.Admit(t.Now, bytes) {
		d.witness.NoteRefused(bytes)
		return FailedRun{Err: d.room.Refusal(d.spaceFacts())}
	}
	d.witness.NoteRefused(0)
	return FailedRun{}
}

// checkWaiting panics if a caller waits for an entry that the log does not hold.
func (d *Driver) checkWaiting() {
	for _, w := range d.commands.waiting {
		if !d.core.Log().Matches(w.First, w.Term) || !d.core.Log().Matches(w.last(), w.Term) {
			panic(fmt.Sprintf("raft: invariant broken on %s: callers wait for entries %d to %d of term %d, which are not in its log",
				d.core.ID(), w.First, w.last(), w.Term))
		}
	}
}

// failFrom ends the waits for entries from index on, because of cause.
func (d *Driver) failFrom(index proto.Index, cause error) {
	c := &d.commands
	for i, w := range c.waiting {
		if w.last() >= index {
			keep := max(index, w.First) - w.First
			d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun: WaitingRun{w.First + keep, w.Term, w.Proposals[keep:]}, Err: cause})
			c.waiting[i].Proposals = w.Proposals[:keep]
		}
	}
	c.waiting = slices.DeleteFunc(c.waiting, func(w WaitingRun) bool { return len(w.Proposals) == 0 })
}

// ClaimWaiting removes the waits for entries up to an index from waiting, and returns them. The two slices may
// share an array, but no element.
func ClaimWaiting(waiting *[]WaitingRun, index proto.Index) []WaitingRun {
	all, whole := *waiting, 0
	for whole < len(all) && all[whole].last() <= index {
		whole++
	}
	claimed := all[:whole:whole]
	*waiting = all[whole:]
	if whole < len(all) && all[whole].First <= index {
		w := &all[whole]
		n := int(index-w.First) + 1
		claimed = append(claimed, WaitingRun{w.First, w.Term, w.Proposals[:n:n]})
		w.First, w.Proposals = index+1, w.Proposals[n:]
	}
	return claimed
}

// ErrReplacedBySnapshot is the cause of an unknown outcome if a snapshot replaces the entry that a caller waits for.
var ErrReplacedBySnapshot = errors.New("a snapshot replaced the entry before it was applied here")

// endReplacedWaits ends the waits for entries up to an index with that cause.
func (d *Driver) endReplacedWaits(index proto.Index) {
	d.Abandon(ClaimWaiting(&d.commands.waiting, index), ErrReplacedBySnapshot)
}

// Abandon fails the callers of a task that the applier does not finish.
func (d *Driver) Abandon(waiting []WaitingRun, cause error) {
	for _, w := range waiting {
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun: w, Err: proto.OrStopped(cause)})
	}
}

// AbandonIfDiverged fails the callers that the applier has not answered yet, if their results would come from a state that is withheld.
func (d *Driver) AbandonIfDiverged(claim func() []WaitingRun, w *Work) {
	if d.state.IsApplying() && d.findings().Bars(finding.Answers) {
		for _, run := range claim() {
			w.Failed = append(w.Failed, FailedRun{WaitingRun: run, Err: d.comparison.Refusal(&d.turn)})
		}
	}
}
