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

// position is the place of an entry.
type position struct{ index, term uint64 }

func positionOf(m *hashicorp.SnapshotMeta) position { return position{m.Index, m.Term} }

func (p position) String() string { return fmt.Sprintf("entry %d of term %d", p.index, p.term) }

func (p position) entryID() raft.EntryID {
	return raft.EntryID{Index: raft.Index(p.index), Term: raft.Term(p.term)}
}

func comparePositions(a, b position) int {
	return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index))
}

// history is the usable part of a source: a snapshot, and the entries that follow it without a gap.
type history struct {
	Source
	firstStored, lastStored uint64 // the bounds of the log store, which may hold stale entries and gaps

	snapshotID     string          // empty if the history starts at entry 1
	base           position        // of that snapshot
	committed      position        // of the newest snapshot, even if that is damaged
	last           position        // of the last usable entry, or else base
	configurations []configuration // in log order, from that of the snapshot on
	warnings       []string
}

func readHistories(ctx context.Context, sources []Source) ([]*history, error) {
	if len(sources) == 0 {
		return nil, errors.New("there is no source")
	}
	var all []*history
	for i, s := range sources {
		if s.ID == "" || s.Log == nil || s.Snapshots == nil {
			return nil, fmt.Errorf("source %d (%q) lacks its ID, Log or Snapshots", i, s.ID)
		}
		for _, earlier := range sources[:i] {
			if err := checkDistinct(earlier, s); err != nil {
				return nil, err
			}
		}
		h := &history{Source: s}
		if err := h.read(ctx); err != nil {
			return nil, cmp.Or(ctx.Err(), err)
		}
		all = append(all, h)
	}
	return all, nil
}

func (h *history) warnf(format string, args ...any) {
	h.warnings = append(h.warnings, fmt.Sprintf("source %s: %s", h.ID, fmt.Sprintf(format, args...)))
}

func (h *history) read(ctx context.Context) error {
	var snapshots []*hashicorp.SnapshotMeta
	err := guard(func() error {
		var errs [3]error
		h.firstStored, errs[0] = h.Log.FirstIndex()
		h.lastStored, errs[1] = h.Log.LastIndex()
		snapshots, errs[2] = h.Snapshots.List()
		return errors.Join(errs[:]...)
	})
	if err != nil {
		return h.damaged("%w", err)
	}
	unreadable, damage := h.findBase(ctx, snapshots)
	if err := h.walk(ctx); err != nil {
		return errors.Join(damage, err)
	}
	// An installed snapshot and a Restore both leave no matching entry in the log. Either way the older state is void.
	for _, p := range unreadable {
		if found, err := h.contains(p); err != nil || !found {
			return errors.Join(damage, err, fmt.Errorf("its log does not lead from an older snapshot to %s", p))
		}
	}
	for _, remark := range h.remarks {
		h.warnf("%s", remark)
	}
	if len(h.doubts) > 0 {
		h.warnf("its log may have lost entries after %s, so it does not count as a voter: %s", h.last, strings.Join(h.doubts, "; "))
	} else if h.last.index == 0 {
		h.warnf("it is empty, and does not count as a voter")
	}
	return nil
}

// findBase starts the history at the newest snapshot that can be read. It returns the newer ones, and their damage.
func (h *history) findBase(ctx context.Context, snapshots []*hashicorp.SnapshotMeta) (unreadable []position, damage error) {
	newestFirst := func(a, b *hashicorp.SnapshotMeta) int { return comparePositions(positionOf(b), positionOf(a)) }
	for i, m := range slices.SortedStableFunc(slices.Values(snapshots), newestFirst) {
		if i == 0 {
			h.committed = positionOf(m)
		}
		err := guard(func() error { return h.verifySnapshot(ctx, m.ID) })
		if err == nil {
			h.snapshotID, h.base, h.last = m.ID, positionOf(m), positionOf(m)
			if len(m.Configuration.Servers) > 0 {
				h.configurations = []configuration{{m.ConfigurationIndex, m.Configuration}}
			}
			break
		}
		h.warnf("snapshot %s is left out: %v", m.ID, err)
		unreadable, damage = append(unreadable, positionOf(m)), errors.Join(damage, h.damaged("snapshot %s: %w", m.ID, err))
	}
	return unreadable, damage
}

// verifySnapshot reads a whole snapshot, so that its store checks it.
func (h *history) verifySnapshot(ctx context.Context, id string) error {
	m, state, err := h.Snapshots.Open(id)
	if err != nil {
		return err
	}
	defer state.Close()
	size, err := io.Copy(io.Discard, &stateReader{ctx: ctx, r: state})
	if err == nil && size != m.Size {
		err = fmt.Errorf("it has %d bytes: want %d", size, m.Size)
	}
	return err
}

// walk extends the history by the entries after its snapshot.
func (h *history) walk(ctx context.Context) error {
	if h.lastStored <= h.base.index {
		return nil
	}
	if stale, err := h.hasStaleTail(); err != nil || stale {
		h.warnf("entries %d to %d are left out, because its snapshot of %s replaced them", h.base.index+1, h.lastStored, h.base)
		return err
	}
	for h.last.index < h.lastStored {
		entry, err := h.entry(h.last.index + 1)
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
		if entry.Term < h.last.term {
			return h.damaged("entry %d has term %d after %s", entry.Index, entry.Term, h.last)
		}
		switch entry.Type {
		case hashicorp.LogCommand, hashicorp.LogNoop, hashicorp.LogBarrier:
		case hashicorp.LogConfiguration:
			c, err := decodeConfiguration(entry)
			if err != nil {
				return h.damaged("entry %d: %w", entry.Index, err)
			}
			h.configurations = append(h.configurations, c)
		case hashicorp.LogAddPeerDeprecated, hashicorp.LogRemovePeerDeprecated:
			return fmt.Errorf("%w: source %s: entry %d is a change of members in a ProtocolVersion below 3: "+
				"run the old cluster with version 3, and take a snapshot on each server", raft.ErrUnsupported, h.ID, entry.Index)
		default:
			return h.damaged("entry %d has the unknown type %d", entry.Index, entry.Type)
		}
		h.last = position{entry.Index, entry.Term}
	}
	return nil
}

// hasStaleTail reports whether the entries after the snapshot continue another log. A BoltDB store keeps the
// uncommitted entries of a deposed leader when it installs a snapshot.
func (h *history) hasStaleTail() (bool, error) {
	if h.base.index > 0 && h.firstStored <= h.base.index {
		switch at, err := h.entry(h.base.index); {
		case errors.Is(err, hashicorp.ErrLogNotFound): // the snapshot was installed or restored
		case err != nil:
			return false, err
		case at.Term != h.base.term:
			return true, nil
		}
	}
	next, err := h.entry(h.base.index + 1)
	return err == nil && next.Term < h.base.term, err
}

// contains reports whether the history has the entry at p. It takes the word of its snapshot for earlier entries.
func (h *history) contains(p position) (bool, error) {
	switch {
	case p.index > h.last.index:
		return false, nil
	case p.index < h.base.index:
		return p.term <= h.base.term, nil
	case p.index == h.base.index:
		return p == h.base, nil
	}
	entry, err := h.entry(p.index)
	return err == nil && entry.Term == p.term, err
}

// configuration returns the last configuration, which may be uncommitted.
func (h *history) configuration() configuration { return h.configurations[len(h.configurations)-1] }
