package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/wire"
)

// A backup replaces the state of the running cluster. For the oracle that is a command at the index of the restore.

// foreignState is the state in such a backup.
type foreignState struct {
	Command   string // whose effect it has
	IsRefused bool   // by the check of the state machine
	Padding   string // so that it takes several pieces
}

var errRefusedState = errors.New("the state is of no use")

// errs reports whether the operator makes a mistake, once in so many times while the faults last.
func (o operator) errs(times int) bool { return !o.faultsOver && o.random.IntN(times) == 0 }

// restore calls Restore, mostly on the leader.
func (o operator) restore() *sim.Operation {
	n := o.leader
	if other := o.nodes[o.random.IntN(len(o.nodes))]; other.driver != nil && o.errs(10) {
		n = other
	}
	op := o.oracle.Begin(-1, n.number, o.world.Now(), fmt.Sprintf("restore%d.%d only k%d %d", len(o.name), len(o.oracle.Operations), o.random.IntN(4), o.random.IntN(10)))
	op.IsRestore = true
	foreign := &foreignState{Command: op.Command, IsRefused: o.errs(8), Padding: strings.Repeat(" ", o.random.IntN(1500))}
	last := proto.EntryID{Index: 1 + proto.Index(o.random.Uint64N(4<<o.random.IntN(30))), Term: 1}
	state, _ := json.Marshal(machineSnapshot{Index: last.Index, Foreign: foreign})
	o.members.largest = max(o.members.largest, wire.EntrySize(min(len(state), o.settings.chunkBytes))) // a piece travels whole too
	m := proto.BackupMetadata{EntryID: last}
	if o.random.IntN(2) == 0 { // it claims to be of this cluster
		s := n.replica.Status(n.clock.Now())
		m.Origin = proto.BackupOrigin{Fingerprint: s.Fingerprint, Founding: s.Founding, Time: env{n}.Date()}
	} else {
		last.Index += proto.GapIndexes / 2
	}
	file := packBackup(m, state)
	timeout := 20 * electionTimeout
	if o.errs(5) {
		timeout = time.Duration(o.random.Int64N(int64(3 * heartbeatInterval)))
	}
	o.disturbRestore(n)
	atLeast := max(last.Index, n.driver.Last())
	c, cancelledIn, lastWait := n.newCaller(timeout), 0, (*wait)(nil)
	c.watch = func(bool) { // each of its waits ends with the next turn
		switch {
		case c.ctx.Err() == nil:
		case lastWait != c.wait:
			lastWait, cancelledIn = c.wait, n.turns
			n.world.Count("restores given up")
		case n.turns > cancelledIn:
			n.judge.Failf("every call ends", "a restore on %s goes on after it was cancelled", n.id)
		}
	}
	unpack := func(backup io.Reader, stage func(io.Reader) (*store.StagedState, error)) (*store.StagedState, proto.BackupMetadata, error) {
		atLeast = max(last.Index, n.committed())
		isStopped := n.driver != nil && n.host == nil && !n.frozen && !n.hung && o.errs(20)
		if isStopped {
			n.stop() // the caller's goroutine goes on
			o.world.After(heartbeatInterval, n.start)
			o.world.Count("nodes stopped before a backup was staged")
		} else if o.errs(20) {
			c.ctx.end()
		}
		staged, m, err := recovery.StageBackup(backup, stage)
		if isStopped && err == nil {
			n.judge.Failf("every call ends", "%s stages a backup after it has stopped", n.id)
		}
		return staged, m, err
	}
	c.run(func(ctx context.Context, r *replica.Replica) {
		index, err := r.Restore(ctx, file, unpack)
		n.recordRestore(op, foreign, atLeast, index, err)
	})
	return op
}

func packBackup(m proto.BackupMetadata, state []byte) io.Reader {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, m.Marshal())
	if err == nil {
		_, err = w.Write(state)
	}
	if err != nil || w.Close() != nil {
		panic("a buffer takes no backup")
	}
	return &file
}

// awaitRestores requires, in some runs, that a restore succeeds once the faults are over, and that all members get its state.
func (s *simulation) awaitRestores(stop func() bool) error {
	if s.random.IntN(6) > 0 && !s.settings.updates || slices.ContainsFunc(s.nodes, func(n *node) bool { return n.keptAway }) {
		return nil
	}
	if err := s.finishUpdate(stop); err != nil {
		return err
	}
	for attempts := 1; !s.restores(stop); attempts++ {
		switch witness := s.members.committed.Witness(); {
		case stop() || s.excusesFailedRestore():
			return nil
		case attempts == 4: // two witnesses may have to go, and the leader may change
			return fmt.Errorf("liveness: no restore succeeds: %w: %s", s.restoreErr, s)
		case witness != "":
			s.removeWitness()
			s.await(recoveryTime, stop, func() bool { return s.members.committed.Witness() != witness })
		}
	}
	fresh, err := s.awaitFreshCommand(stop)
	if err != nil {
		return err
	}
	s.world.Count("restores after the faults")
	return s.awaitConvergence(fresh, stop)
}

// restores makes one attempt, and reports whether that has succeeded.
func (s *simulation) restores(stop func() bool) bool {
	s.world.RunUntil(s.world.Now()+2*electionTimeout, stop)
	if !s.await(recoveryTime, stop, func() bool { return s.leader() != nil }) || stop() {
		return false
	}
	op := operator{s, s.leader(), s.random}.restore()
	s.world.RunUntil(s.world.Now()+recoveryTime+electionTimeout, func() bool { return stop() || op.Outcome != sim.Pending })
	return op.Outcome == sim.Done
}

// recordRestore records the outcome of a restore.
func (n *node) recordRestore(op *sim.Operation, foreign *foreignState, atLeast, index proto.Index, err error) {
	var unknown *proto.OutcomeUnknownError
	op.Return, n.restoreErr = n.world.Now(), err
	switch {
	case err == nil && (index <= atLeast || foreign.IsRefused):
		n.judge.Failf("exact outcomes", "%+v is restored at %d, and the log or the backup ended at %d", foreign, index, atLeast)
	case err == nil:
		op.Outcome, op.Index = sim.Done, uint64(index)
	case errors.As(err, &unknown):
		op.Outcome, op.Index, op.Term = sim.Unknown, uint64(unknown.Index), uint64(unknown.Term)
		n.scheduleResolve(op)
	case errors.Is(err, proto.ErrNotAccepted):
		op.Outcome = sim.Refused
		n.countRefusal(err, "restores refused for lack of room")
		n.world.Log(sim.Line{Kind: "restore refused", Node: n.number, Peer: -1, Text: err.Error()})
	default:
		n.judge.Failf("documented errors", "a restore ends with %v", err)
	}
	if errors.Is(err, errRefusedState) {
		n.world.Count("states that a check refused")
	}
	n.world.Count("restores " + string(op.Outcome))
}

// disturbRestore often lets something happen to the leader at a stage of its restore, since these are short.
func (o operator) disturbRestore(n *node) {
	r, random := n.replica, o.random
	restore := func() proto.Restore { return n.driver.Configuration().Restore }
	isCommitted := func() bool { return n.driver.Configuration().Index <= n.driver.Commit() }
	stages := []func() bool{
		func() bool { return n.task != nil && n.task.Check != nil },
		func() bool { return restore().IsUnderWay() && n.driver.Last() > restore().From },
		func() bool { return restore().IsDecided() },
		func() bool { return restore().IsDecided() && isCommitted() },
		func() bool {
			return restore().To == n.driver.Compacted() && restore().To.Index == n.driver.Last() && n.driver.Last() > 0
		},
		func() bool { return restore().To.Index == n.driver.Last() && n.driver.Role() == proto.Candidate },
		func() bool { return slices.ContainsFunc(o.nodes, (*node).isBehindRestore) },
	}
	stage := random.IntN(len(stages) + 3)
	if stage >= len(stages) {
		return
	}
	kinds := []sim.FaultKind{sim.Kill, sim.PowerCut, sim.Isolate, sim.Isolate, sim.Freeze, sim.Blackout, sim.LoseMajority, sim.Corrupt, sim.NoFiles}
	fault := sim.Fault{Kind: kinds[random.IntN(len(kinds))], Node: n.number, For: time.Duration(random.Int64N(int64(4 * electionTimeout))), Seed: random.Uint64()}
	if fault.Kind == sim.LoseMajority {
		fault.Node, fault.For = random.IntN(o.settings.nodes), 0
	}
	at := func(isReached func() bool, plan ...sim.Fault) {
		o.world.Poll(func() bool {
			isOver := o.faultsOver || n.replica != r || n.driver == nil
			if isOver || !isReached() {
				return isOver
			}
			o.world.Count("restores that were disturbed")
			o.world.Inject(plan, o.network, o.faults)
			return true
		})
	}
	for _, other := range o.nodes {
		if other != n && stage == len(stages)-1 { // so that the others campaign without the snapshot
			at(stages[2], sim.Fault{Kind: sim.NoFiles, Node: other.number, For: 8 * electionTimeout, Seed: random.Uint64()})
		}
	}
	at(stages[stage], fault)
}

// isBehindRestore reports whether a node is in the term after a restore, and has yet to build its snapshot.
func (n *node) isBehindRestore() bool {
	if n.driver == nil {
		return false
	}
	r := n.driver.Configuration().Restore
	return r.IsDecided() && n.driver.Term() >= r.To.Term
}

// checkBackup judges the state of a backup, and leaves the own one as it is.
func (m *stateMachine) checkBackup(_ context.Context, r io.Reader) (proto.Index, error) {
	var state machineSnapshot
	if m.hasEnded {
		return 0, errProcessEnded
	}
	data, err := m.node.readState(r)
	if err = errors.Join(err, m.endStep()); err == nil {
		err = json.Unmarshal(data, &state)
	}
	if err != nil {
		return 0, err
	}
	m.node.world.Count("backups that were checked")
	if state.Foreign.IsRefused {
		return 0, errRefusedState
	}
	return state.Index, nil
}

// restoreForeign restores the state of a backup.
func (m *stateMachine) restoreForeign(state machineSnapshot) error {
	n, foreign := m.node, state.Foreign
	m.store, m.index, m.wrong, m.isPartial = sim.NewStore(), state.Index, false, false
	m.store.Apply(foreign.Command)
	if foreign.IsRefused {
		n.judge.Failf("a refused backup reaches no state", "%s restores %q", n.id, foreign.Command)
	}
	at := uint64(n.restoredIndex())
	before := n.oracle.Before(at)
	m.n, m.recent = len(before)+1, nil
	for _, a := range before {
		m.recent = append(m.recent, a.Command)
	}
	if err := n.oracle.Apply(n.number, len(before), sim.Applied{Index: at, Command: foreign.Command}); err != nil {
		n.judge.Failf("the clients' view", "%v", err)
	}
	if c := n.driver; c != nil && c.Configuration().Witness() != "" && c.Configuration().Index == proto.Index(at) {
		n.judge.Failf("no restore beside a witness", "%s restores entry %d, and %s is a member", n.id, at, c.Configuration().Witness())
	}
	n.endHistory()
	n.world.Count("backups that replaced a state")
	return nil
}
