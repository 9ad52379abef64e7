package rafttest

import (
	"io"
	"time"

	"github.com/raft/raft"
)

// requirement is something that the interfaces ask of a state machine.
type requirement struct {
	name        string
	check       func(*trial)
	description string // what the check does with a Case
}

const (
	equalReplicas    = "equal replicas"
	noClock          = "no dependence on time, order or chance"
	nothingKept      = "nothing kept without a copy"
	restoreReplaces  = "restore replaces everything"
	snapshotAnywhere = "snapshot and restore at any point"
)

// Each check relies only on the requirements before it, so the first that fails names the cause. Two requirements
// have a second check, which relies on crashes.
var requirements = []requirement{
	{equalReplicas, checkReplicas,
		"Two new machines got the same commands. They must be deterministic: no dependence on time, order or chance, and no shared variable."},
	{noClock, checkClock,
		"The machine paused after Before. To be deterministic it must read no clock: put the time into the command."},
	{nothingKept, checkLending,
		"The arguments were overwritten after each call. Copy what you keep, and change neither a command nor a returned response."},
	{"batches equal single commands", checkBatches,
		"Before, Between and After were one batch each. The other machine got single commands."},
	{snapshotAnywhere, checkSnapshots,
		"A new machine took over from a snapshot after Before, and again after commands of Between."},
	{"a snapshot does not change", checkFrozen,
		"A snapshot was taken after Before and written after Between. A new machine restored it, and applied Between and After."},
	{restoreReplaces, checkReplacing,
		"The machine applied Between, restored another's snapshot of Before, and applied Between and After. " +
			"A durable one also crashed after the restore."},
	{"the index of a durable machine survives crashes", checkDurable,
		"The machine applied or restored Before, synced, and was reopened during Between. It continued after its AppliedIndex."},
	{name: restoreReplaces, check: checkReplacingFiles},
	{name: nothingKept, check: checkLateUse},
	{"an interrupted restore can be repeated", checkInterrupted,
		"The restore of a snapshot of Before was interrupted, and a durable machine was reopened. " +
			"It restored that snapshot again, or one that includes Between, and applied the rest."},
	{"a partial state says that it is one", checkPartialIndex,
		"The machine applied Before and synced. Its restore of a snapshot that includes Between was interrupted, and it was reopened. " +
			"It did not report raft.PartialState, so it continued after its AppliedIndex."},
	{"a check of a backup is exact and changes nothing", checkBackups,
		"The machine applied Between, checked another's snapshot of Before, whole and cut off, and applied After."},
}

// handovers bounds the restores or crashes in a row, because opening a durable machine may be slow.
const handovers = 6

func checkReplicas(r *trial) {
	a, b := r.fresh(), r.fresh()
	for position := range len(r.commands) + 1 {
		a.advance(position)
		b.advance(position)
	}
}

func checkClock(r *trial) {
	s := r.fresh().advance(r.between)
	step := 1013 * time.Millisecond
	time.Sleep(step)
	if inBubble() {
		// Every field of a date changes but the year. Tickers make virtual time cost real time.
		left := (32*24+1)*time.Hour + time.Minute + time.Microsecond + time.Nanosecond
		for began := r.now(); left > 0 && r.hasTime(began, 250*time.Millisecond); left -= step {
			step = min(2*step, left)
			time.Sleep(step)
		}
	}
	s.finish()
}

func checkLending(r *trial) {
	s := r.fresh()
	var responses [][]byte
	var were []string
	for _, data := range r.commands {
		commands, results := s.batch(1)
		lent := commands[0].Data
		if string(lent) != data {
			failf("the machine changed the command %.200q to %.200q", data, lent)
		}
		overwrite(lent)
		// Only now, because a response may be a part of its command.
		responses, were = append(responses, results[0].Response), append(were, string(results[0].Response))
		clear(commands)
		clear(results)
		s.compare()
	}
	for i, response := range responses {
		if string(response) != were[i] {
			failf("the response to %.200q changed from %.200q to %.200q", r.commands[i], were[i], response)
		}
	}
}

// checkLateUse finds a kept command that only a long batch or the files show.
func checkLateUse(r *trial) {
	r.overwrites = true
	applyInBatches(r)
	checkDurable(r)
}

func checkBatches(r *trial) {
	if applyInBatches(r).takesBatches() {
		checkApply(r)
	}
}

func applyInBatches(r *trial) *subject {
	s := r.fresh()
	for _, end := range []int{r.between, r.after, len(r.commands)} {
		if s.takesBatches() && end > s.next {
			s.batch(end - s.next)
			s.compare()
		}
	}
	return s
}

func checkSnapshots(r *trial) {
	first := r.fresh()
	s, last := first, r.after
	if s.durable() != nil {
		last = min(last, r.between+handovers)
	}
	for position := r.between; position <= last; position++ {
		if next := r.fresh(); s.advance(position).copyTo(next) {
			if s != first {
				must("Close: ", s.close())
				s.user = nil // hundreds of states may not fit into memory
			}
			s = next
		}
	}
	s.finish()
	first.finish() // taking a snapshot must not change the state
}

func checkFrozen(r *trial) {
	s := r.fresh().advance(r.between)
	write, refused := s.capture()
	if refused != nil {
		return
	}
	var state []byte
	applied, written := make(chan struct{}), make(chan error)
	go func() {
		if _, streams := s.user.(raft.StreamingStateMachine); streams {
			awaitReal(applied, 250*time.Millisecond) // a command may wait for the view to close
		} else {
			<-applied
		}
		written <- guard(func() { state, refused = write() })
	}()
	err := guard(func() {
		for s.next < r.after {
			s.batch(1)
		}
	})
	close(applied)
	must("", <-written)
	must("", err)
	s.finish()
	if refused == nil {
		next := r.fresh()
		next.restoreAt(r.between, state)
		next.finish()
	}
}

func checkReplacing(r *trial) {
	if s := r.used(); r.fresh().advance(r.between).copyTo(s) {
		s.finish()
	}
}

// checkReplacingFiles finds old state that returns from the directory.
func checkReplacingFiles(r *trial) {
	if s := r.used(); s.durable() != nil {
		s.sync()
		if r.fresh().advance(r.between).copyTo(s) {
			s = s.afterCrash(s.sync())
			if s.next >= r.between { // otherwise the restore was not durable yet
				s.finish()
			}
		}
	}
}

// used returns a machine with a state that a snapshot of Before has to replace.
func (r *trial) used() *subject {
	s := r.fresh()
	others := r.commands[r.between:r.after]
	if s.durable() != nil {
		others = others[:min(len(others), max(0, r.between-1))] // a node never takes its index back
	}
	for i, data := range others {
		must("ApplyTransaction: ", s.apply([]raft.Command{commandAt(i, data)}, make([]raft.ApplyResult, 1)))
	}
	s.next = len(others)
	return s
}

func checkDurable(r *trial) {
	s := r.fresh()
	if s.durable() == nil {
		return
	}
	s.resume(0, 0).advance(r.between)
	if restored := r.fresh(); s.copyTo(restored) {
		restored.afterCrash(restored.sync()).finish()
	}
	synced := s.sync()
	for position := r.between; position < min(r.after, r.between+handovers); position++ {
		s = s.advance(position).afterCrash(synced)
	}
	if s.next < r.after {
		s.batch(r.after - s.next)
	}
	s = s.afterCrash(synced).advance(r.after)
	if _, closes := s.user.(io.Closer); closes {
		must("Close: ", s.close())
		s = r.openAt(s.dir, false).resume(synced, indexAfter(s.next))
	}
	s.finish()
}

func (s *subject) sync() raft.Index {
	index, err := s.durable().Sync()
	must("Sync: ", err)
	if last := indexAfter(s.next); index > last {
		failf("Sync returns %d, and the last command had index %d", index, last)
	}
	return index
}

func (s *subject) afterCrash(synced raft.Index) *subject {
	dir, err := s.crash()
	must("", err)
	return s.trial.openAt(dir, false).resume(synced, indexAfter(s.next))
}

// resume makes a machine that was just opened continue after its index.
func (s *subject) resume(synced, last raft.Index) *subject {
	index := s.opened
	if index < synced || index > last {
		failf("AppliedIndex returns %d: want at least %d, which was synced, and at most %d, which was applied", index, synced, last)
	}
	s.next = positionAfter(index)
	return s
}
