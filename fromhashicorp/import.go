package fromhashicorp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
)

// ErrNoMajority is matched by the error of an import whose sources may lack acknowledged writes.
var ErrNoMajority = errors.New("the sources are not a majority of the voters")

// Options holds the settings of [Import].
type Options struct {
	// AllowLoss accepts sources that are not a majority of the voters. Acknowledged writes may then be missing.
	AllowLoss bool
}

// Report describes an import.
type Report struct {
	Last    raft.EntryID       // the last entry of the old cluster
	Source  hashicorp.ServerID // the source whose snapshot and log were replayed
	Members []raft.Member      // the last members of the old cluster; non-voters are learners

	// LastEntries has the last usable entry of each source, or zero for an empty source. Compare these entries
	// with what the old servers have reported, because some losses leave no trace in the files.
	LastEntries map[hashicorp.ServerID]raft.EntryID

	// MayLoseWrites is set if the import succeeded only through Options.AllowLoss.
	MayLoseWrites bool

	// Warnings names the snapshots, entries and sources that were left out or do not count, for the operator.
	Warnings []string
}

// Import writes a backup of a cluster of hashicorp/raft to w. All servers must have stopped for good. Pass a
// source for each server that still has its data. The stores have no cluster id, so the caller must make sure that
// they belong to the same cluster. Two sources with the same files are refused.
//
// Import chooses the source with the highest last term, then the highest last index. It restores that source's
// snapshot into fsm, applies the rest of that source's log, and writes a snapshot of fsm. The entries keep their
// old index, term, extensions and time. The backup has every acknowledged write, and may have writes whose outcome
// was unknown. In a cluster that is restored from the backup, the indexes continue above Report.Last.
//
// fsm is what the program passed to NewRaft, including any chunking layer, but with its external side effects
// turned off. It must be empty, unless it implements [raft.DurableStateMachine]. A durable FSM may hold a copy of
// any server's state, and Import continues after that FSM's own index. fsm gets the configuration entries if it is
// a BatchingFSM or a ConfigurationStore.
//
// The error matches [ErrNoMajority] if too few voters are among the sources. It matches [raft.ErrCorrupt] if a
// source is damaged or contradicts another: leave that source out. In both cases neither fsm nor w was used. After
// any error, what w has received is not a valid backup. A panic in fsm, in w or in a store is returned as an
// error. Import does not write to the stores.
func Import(ctx context.Context, w io.Writer, fsm hashicorp.FSM, sources []Source, options Options) (Report, error) {
	winner, report, err := choose(ctx, sources, options)
	if err == nil && (w == nil || fsm == nil) {
		err = errors.New("the writer or the FSM is nil")
	}
	if err == nil {
		err = winner.replay(ctx, fsm)
	}
	if err == nil {
		err = writeBackup(ctx, w, report.Last, fsm)
	}
	if err != nil {
		return Report{}, fmt.Errorf("fromhashicorp: cannot import: %w", err)
	}
	return report, nil
}

// choose checks the sources, and returns the history that would win an election among them (thesis §3.6.1).
func choose(ctx context.Context, sources []Source, options Options) (*history, Report, error) {
	all, err := readHistories(ctx, sources)
	if err != nil {
		return nil, Report{}, err
	}
	winner := slices.MaxFunc(all, func(a, b *history) int { return comparePositions(a.last, b.last) })
	if len(winner.configurations) == 0 {
		return nil, Report{}, fmt.Errorf("%w: the most recent source, %s, has no configuration", raft.ErrNoData, winner.ID)
	}
	report := Report{Last: winner.last.entryID(), Source: winner.ID, Members: winner.configuration().members()}
	report.LastEntries = map[hashicorp.ServerID]raft.EntryID{}
	for _, other := range all {
		if err := compareHistories(ctx, winner, other); err != nil {
			return nil, Report{}, err
		}
		report.LastEntries[other.ID] = other.last.entryID()
		report.Warnings = append(report.Warnings, other.warnings...)
	}
	if err := checkMajority(winner, all); err != nil {
		if !options.AllowLoss {
			reasons := append([]string{"add the others, or set AllowLoss"}, report.Warnings...)
			return nil, Report{}, fmt.Errorf("%w: %s", err, strings.Join(reasons, "; "))
		}
		report.MayLoseWrites, report.Warnings = true, append(report.Warnings, err.Error())
	}
	return winner, report, nil
}

// writeBackup streams a snapshot of fsm into a backup. The backup gets its end only after the last call of fsm.
func writeBackup(ctx context.Context, w io.Writer, last raft.EntryID, fsm hashicorp.FSM) error {
	var view raft.SnapshotView
	if err := guard(func() (err error) { view, err = capture(fsm); return err }); err != nil {
		return fmt.Errorf("the FSM cannot take a snapshot: %w", err)
	}
	state, persisted := io.Pipe()
	defer persisted.CloseWithError(io.ErrUnexpectedEOF) // if Persist exits the goroutine
	written := make(chan error, 1)
	go func() {
		err := errors.New("the writer has exited its goroutine")
		defer func() {
			state.CloseWithError(err)
			written <- err
		}()
		err = guard(func() error { return raft.WriteBackup(w, last, state) })
	}()
	err := cmp.Or(guard(func() error { return view.WriteTo(ctx, persisted) }), guard(view.Close))
	if err != nil {
		err = fmt.Errorf("the FSM cannot persist its snapshot: %w", err) // a bare io.EOF would complete the backup
	}
	persisted.CloseWithError(err)
	return cmp.Or(<-written, err)
}
