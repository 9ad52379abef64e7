package core

import (
	"cmp"

	proto "github.com/raft/raft/internal/proto"
)

// RecoverAs appends a configuration to the log and commits everything up to it. The entry has a new
// term, in which no other node can lead, because this node votes for itself. The recorded incarnations of
// other members are dropped, since none of them may return under its old identity. The configuration names a gap,
// which the next start crosses: that takes the state machine, see [State.Jump]. checkpoint is the entry of an intact one, or 0.
func (c *Core) RecoverAs(alone proto.Configuration, fingerprint [16]byte, checkpoint proto.Index, random uint64) error {
	if c.snapshot.Index > 0 {
		c.learned.RecoveredFrom = [16]byte{}
	} else if c.learned.RecoveredFrom == [16]byte{} || !c.configuration.AwaitsJump(c.log.Last()) {
		c.learned.RecoveredFrom = c.settings.Fingerprint
	}
	c.settings.Fingerprint = fingerprint
	alone.Origins = map[proto.NodeID]proto.Origin{c.settings.ID: {Incarnation: c.settings.Incarnation}}
	alone.Founding = c.configuration.Founding // new members learn it from the log, and the fingerprint keeps others away
	alone.TaggedFrom = c.configuration.TaggedFrom
	term := alone.SessionNames().NextHistory(c.currentTerm, random)
	switch r, last := c.configuration.Restore, c.log.Last(); {
	case r.IsDecided(): // it may have been acknowledged, and its snapshot must follow the new term and the lost entries
		alone.Restore = proto.Restore{From: r.From, To: proto.RestoredID(r.To.Index+proto.GapIndexes, term)}
	case c.configuration.AwaitsJump(last):
		alone.Gap = c.configuration.Gap
	default:
		alone.Gap = proto.Gap{After: proto.EntryID{Index: last, Term: c.log.LastTerm()}, Since: cmp.Or(c.log.LastTermStart(), last)}
	}
	alone.Gap.EndsSessions = c.learned.KeepsSessions && max(c.snapshot.Index, checkpoint) < c.log.Compacted().Index
	next, err := proto.DecodeConfiguration(c.log.Last()+1, alone.Encode())
	if err != nil {
		return err
	}
	c.currentTerm = term
	c.votedFor, c.votedIncarnation = c.settings.ID, c.settings.Incarnation
	c.log.AppendRun(proto.EntryRun{Term: c.currentTerm, First: next.Index, Count: 1, Body: proto.AppendEntry(nil, next.Kind(), next.Data)})
	c.learned.IsAlone, c.learned.DismissedAt, c.learned.HasSyncedCommands = false, 0, false
	c.learned.Divergence.At, c.learned.Divergence.IsUncertain, c.learned.SplitAt = 0, false, 0 // its state is the cluster's from here on, and replaces its log
	c.adopt(next)
	c.commitIndex = next.Index
	return nil
}

// Jump returns the snapshot with which the survivor of a recovery begins its history, without the sessions, and whether that is still
// to do. It has the state after the whole log, so the node must neither lead nor append before it has installed that.
func (c *State) Jump() (to proto.SnapshotMetadata, isDue bool) {
	next := c.configuration
	if !next.AwaitsJump(c.log.Last()) || !c.SoleVoter() {
		return to, false
	}
	gap := next.Gap
	to.EntryID = proto.EntryID{Index: gap.End(), Term: c.log.LastTerm()}
	to.Configuration = proto.ConfigurationEntry{Index: gap.End(), Data: next.Encode()}
	return to, true
}

// NoteSyncedCommands records that a durable state machine has made a command durable. Only a recovery forgets that, so that an
// operator can have the log applied to an empty state again.
func (c *Core) NoteSyncedCommands() {
	if !c.learned.HasSyncedCommands {
		c.learned.HasSyncedCommands = true
		c.NoteChange()
	}
}

// guardsOldState reports whether the replica has no entry yet, beside a state that no operator has given up. Applications delete
// the state of a removed replica, and any cluster can say that this node is no member. So its requests are for its heir alone.
func (c *State) guardsOldState() bool {
	return c.configuration.Index == 0 && c.settings.OldState > 0 && c.settings.GivenUp != proto.AnyState
}

// hasUnprovenState reports whether the replica knows no heir, and so believes no removal.
func (c *Core) hasUnprovenState() bool { return c.guardsOldState() && c.heir == proto.ClusterID{} }

// Heir returns the last cluster that has shown that it may replace the old state, or the zero value.
func (c *State) Heir() proto.ClusterID { return c.heir }

// NoteHeir records such a cluster, until the node stops.
func (c *Core) NoteHeir(cluster proto.ClusterID) { c.heir = cluster }

// UnprovenStateError says why a replica keeps a state that nothing shows to be of its group.
func (c *State) UnprovenStateError() error {
	return proto.UnprovenStateError(c.settings.ID, c.settings.Group, c.settings.OldState)
}

// Departing returns this node as the member that it was, if its log ends with a removal of it that may never commit.
func (c *State) Departing() *proto.Member {
	if _, isMember := c.configuration.Member(c.settings.ID); isMember || c.removed {
		return nil
	}
	var last *proto.Member
	for known := range c.KnownConfigurations {
		if m, isMember := known.Member(c.settings.ID); isMember {
			last = &m
		} else if known.Index <= c.commitIndex {
			last = nil
		}
	}
	return last
}

// LastApplicable returns the last entry that a durable state machine can have applied, if it says that it has
// applied a command. The bootstrap, and the entries and gaps of recoveries, are no commands. They must not hide that the entries at their
// indexes were lost.
func (c *State) LastApplicable(command proto.Index) proto.Index {
	if gap := c.configuration.Gap; gap.Skips(command) {
		return gap.After.Index
	}
	if c.log.Last() == BootstrapIndex && c.log.Compacted().Index == 0 { // the state of a backup may have that index
		return 0
	}
	last := c.log.Last() // a recovery by version 0.4.0 names no gap
	for ; last > c.snapshot.Index; last-- {
		term, _ := c.log.Term(last)
		if before, ok := c.log.Term(last - 1); !ok || proto.HistoryOf(before) == proto.HistoryOf(term) {
			break
		}
	}
	return last
}

// SaveAll saves what the storage lacks, for a core that no driver steps.
func (c *Core) SaveAll(save func(proto.SaveBatch) error) error {
	for {
		batch, more := c.NextWrite(0)
		if !more {
			return nil
		}
		if err := save(batch); err != nil {
			return err
		}
		c.Step(0, SaveDone{})
	}
}

// LastTerm returns the term of the last entry.
func (c *State) LastTerm() proto.Term { return c.log.LastTerm() }

// Resume makes a new core continue with what its node has found: the last entry of an incomplete snapshot, and the last one
// that a durable state machine has applied. Either may be 0.
func (c *Core) Resume(partial, applied proto.Index) {
	c.keepFirstName()
	c.recordName()
	c.partial = partial
	if c.settings.DurableMachine {
		c.commitTo(applied) // a state machine is given only committed entries
	}
}

// AbandonedIncarnation returns the incarnation that the log names for this node, if the node gave that up as an older
// copy and ended before a leader agreed to the repair. Otherwise it returns 0.
func (c *State) AbandonedIncarnation() uint64 {
	named := c.configuration.Origins[c.settings.ID].Incarnation
	if !c.settings.Repairs || !c.removed || c.learned.DismissedAt > 0 || c.settings.Begins == proto.ByAsking || !proto.IncarnationsDiffer(named, c.settings.Incarnation) {
		return 0
	}
	return named
}

// HasBeenMember reports whether the incarnation with this state has counted in a committed configuration, or has left the cluster.
func HasBeenMember(state proto.StorageState) bool {
	h := state.HardState
	c, err := New(Settings{ID: h.ID, Incarnation: h.Incarnation, Begins: proto.ByWaiting, ElectionTimeout: 1}, state, 0, 0)
	namesIt := func(one proto.Configuration) bool { return one.Incarnation(h.ID) == h.Incarnation }
	return err == nil && c.configuration.Index > 0 && (c.removed || c.hasCommitted(namesIt))
}
