package fromhashicorp

import (
	"cmp"
	"context"
	"fmt"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
)

// batchBytes bounds the entries that a replay holds in memory.
const batchBytes = 4 << 20

// partialState is the index of a durable FSM whose restore was interrupted. Version 0.4.0 of package raft has no name for it.
const partialState = ^raft.Index(0)

// replay brings fsm to the end of the history. No stored commit index is reliable, so every entry is applied.
func (h *history) replay(ctx context.Context, fsm hashicorp.FSM) error {
	var applied uint64
	if err := guard(func() (err error) { applied, err = h.prepare(ctx, fsm); return err }); err != nil {
		return err
	}
	for applied < h.last.index {
		var batch []*hashicorp.Log
		first := applied + 1
		for size := 0; applied < h.last.index && len(batch) < batchEntries && size < batchBytes; applied++ {
			entry, err := h.entry(applied + 1)
			if err = cmp.Or(ctx.Err(), err); err != nil {
				return err
			}
			if entry.Type == hashicorp.LogCommand || entry.Type == hashicorp.LogConfiguration {
				batch, size = append(batch, entry), size+len(entry.Data)+len(entry.Extensions)
			}
		}
		if err := guard(func() error { return apply(fsm, batch, func(int, any) {}) }); err != nil {
			return fmt.Errorf("the FSM cannot apply entries %d to %d: %w", first, applied, err)
		}
	}
	return nil
}

// prepare restores the snapshot, unless fsm is durable and has got that far. It returns the index that fsm is at.
func (h *history) prepare(ctx context.Context, fsm hashicorp.FSM) (uint64, error) {
	if durable, ok := fsm.(raft.DurableStateMachine); ok {
		switch applied, err := durable.AppliedIndex(); {
		case err != nil:
			return 0, fmt.Errorf("the FSM cannot tell its index: %w", err)
		case applied == partialState && h.base.index == 0:
			return 0, fmt.Errorf("the FSM holds a part of a snapshot, and source %s has none to replace it: import into an empty FSM", h.ID)
		case applied == partialState:
		case uint64(applied) > h.last.index:
			return 0, fmt.Errorf("the FSM has applied entry %d, but the sources end at %s: add the server that it comes from", applied, h.last)
		case applied > 0 && uint64(applied) >= h.base.index:
			return uint64(applied), nil
		}
	}
	if h.base.index == 0 {
		return 0, nil
	}
	_, state, err := h.Snapshots.Open(h.snapshotID)
	if err == nil {
		defer state.Close()
		err = restore(ctx, fsm, state)
	}
	if err != nil {
		return 0, fmt.Errorf("cannot restore snapshot %s of source %s: %w", h.snapshotID, h.ID, err)
	}
	return h.base.index, nil
}
