package replica

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/restoring"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// The requests and the jobs of a restore into the running cluster. Package core decides their order.

// Unpacker reads and checks a whole backup, and has stage keep its state. Package recovery has one.
type Unpacker func(backup io.Reader, stage func(io.Reader) (*store.StagedState, error)) (*store.StagedState, proto.BackupMetadata, error)

// Restore replaces the state of the cluster by a backup. It blocks, and any goroutine may call it.
func (r *Replica) Restore(ctx context.Context, backup io.Reader, unpack Unpacker) (proto.Index, error) {
	if err := r.checkRestore(ctx); err != nil { // first, so that backup stays unread for another node
		return 0, proto.NotRestoredError(err)
	}
	state, m, err := r.stage(ctx, backup, unpack)
	if err != nil {
		return 0, proto.NotRestoredError(err)
	}
	defer state.Close() // the next start removes what remains
	last := m.Index
	if own := r.backupOrigin(); m.Origin.Fingerprint != own.Fingerprint || m.Origin.Founding != own.Founding {
		// It may be of another cluster that has gone on, and this log does not show how far. The recovery of a member that has
		// missed this restore must jump further.
		last += proto.GapIndexes / 2
	}
	return r.restoreStaged(ctx, state, last)
}

// checkRestore returns an error unless a restore could begin now.
func (r *Replica) checkRestore(ctx context.Context) error {
	if r.lacksChecker && ctx.Err() == nil {
		return fmt.Errorf("%w: %s", proto.ErrUnsupported, NoChecker)
	}
	_, err := r.ask(ctx, func(done part.Done) func() {
		call := &restoring.Call{Done: done}
		return r.await(call, done, restoring.Cancelled{Call: call, Cause: context.Canceled})
	})
	return err
}

// stage copies the state of a backup beside the snapshots. Meanwhile a leader does not hand over for a mere preference.
func (r *Replica) stage(ctx context.Context, backup io.Reader, unpack Unpacker) (*store.StagedState, proto.BackupMetadata, error) {
	r.Post(restoring.StagingChanged{By: 1})
	defer r.Post(restoring.StagingChanged{By: -1})
	return unpack(backup, func(state io.Reader) (*store.StagedState, error) {
		return r.stagingArea.Load().Stage(stagedReader{ctx, &r.Inbox, state})
	})
}

// stagedReader fails once its caller has given up, or the replica has stopped.
type stagedReader struct {
	ctx   context.Context
	inbox *Inbox
	state io.Reader
}

func (r stagedReader) Read(p []byte) (int, error) {
	if stopped := r.inbox.ClosedBecause(); stopped != nil {
		return 0, stopped
	}
	if r.ctx.Err() != nil {
		return 0, ContextError(r.ctx)
	}
	return r.state.Read(p)
}

// restoreStaged replaces the state of the cluster by that of a backup up to last.
func (r *Replica) restoreStaged(ctx context.Context, state *store.StagedState, last proto.Index) (proto.Index, error) {
	wanted, end := context.WithCancel(context.Background())
	o := newOutcome[proto.Index]()
	call := &restoring.Call{Source: wantedState{state, wanted}, Last: last, Size: state.Size, Done: func(index proto.Index, err error) {
		end()
		o.set(index, err)
	}}
	r.await(call, call.Done, nil)
	if !arrives(ctx, r.env, o.ready) {
		r.Post(restoring.Cancelled{Call: call, Cause: ContextError(ctx)})
	}
	return o.get(r.env) // only the turns know whether the restore may still happen
}

// wantedState is the state of a backup, with a context that ends when its call does.
type wantedState struct {
	*store.StagedState
	ctx context.Context
}

func (s wantedState) Context() context.Context { return s.ctx }

// executeRestoreWork hands out the work of a restore.
func (r *Replica) executeRestoreWork(w *driver.Work) {
	if call := w.Piece; call != nil {
		r.env.Run(Job{JobRead, func() core.Event {
			data, isLast, err := call.Source.NextPiece(r.settings.Core.ChunkBytes)
			return restoring.PieceRead{Call: call, Data: data, IsLast: isLast, Err: err}
		}})
	}
	if job := w.Rebuild; job != nil {
		r.env.Run(r.viewJob(proto.SnapshotJob{Kind: proto.ToFile, Metadata: job.Metadata, View: piecesView{*job, r.storage, r.settings.Core.ChunkBytes, r}}))
	}
}

// piecesView is the state in the pieces of a log.
type piecesView struct {
	state.RebuildJob
	storage   store.Storage
	readBytes int
	replica   reporter
}

// WriteTo stops the node if its log cannot be read, as the applier would.
func (v piecesView) WriteTo(ctx context.Context, w io.Writer) error {
	for next := v.First; next <= v.Last && ctx.Err() == nil; {
		entries, err := readLog(v.storage, v.Terms, next, v.Last, v.readBytes)
		if err != nil {
			err = fmt.Errorf("entries %d to %d of the log cannot be read for the backup in them: %w", next, v.Last, err)
			if !errors.Is(err, proto.ErrCompacted) { // otherwise a leader's snapshot was faster
				v.replica.Post(driver.NodeFailed{Err: fmt.Errorf("raft: %w", err)})
			}
			return err
		}
		for entry := range entries.All() {
			if entry.Kind != proto.EntryRestorePiece {
				continue
			}
			if _, err := w.Write(entry.Data); err != nil {
				return err
			}
		}
		next = proto.LastIndex(entries) + 1
	}
	return ctx.Err()
}

func (piecesView) Close() error { return nil }
