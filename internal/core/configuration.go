package core

import (
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Counts reports whether a configuration names this node's incarnation. For an initial member it may name
// none yet. The incarnation then counts unless it began by waiting to be added, because such an incarnation may
// have replaced that of an initial member, whose promises are lost. The configurations of a dismissed node are outdated.
func (c *State) Counts(configuration proto.Configuration) bool {
	own, member := configuration.Origins[c.settings.ID]
	return member && c.learned.DismissedAt == 0 && (own.Incarnation == c.settings.Incarnation || own.Incarnation == 0 && own.Added == 0 && !c.joined)
}

// IsVoterOf reports whether this node, with its incarnation, is a voter of a configuration.
func (c *State) IsVoterOf(configuration proto.Configuration) bool {
	return c.Counts(configuration) && configuration.Votes(c.settings.ID)
}

// mayLeadIn reports whether a configuration lets this node, with its incarnation, lead.
func (c *State) mayLeadIn(configuration proto.Configuration) bool {
	return c.Counts(configuration) && configuration.MayLead(c.settings.ID)
}

// SoleVoter reports whether this node alone is a majority.
func (c *State) SoleVoter() bool {
	return c.IsVoterOf(c.configuration) && c.configuration.Voters() == 1
}

// QuorumValue returns the largest value that a majority has reached. own is the value of this node, if it counts,
// and the function of returns the values of other members.
func (c *State) QuorumValue(own uint64, of func(*Progress) uint64) uint64 {
	if !c.Counts(c.configuration) {
		own = 0
	}
	return c.configuration.QuorumValue(func(id proto.NodeID) uint64 {
		if id == c.settings.ID {
			return own
		}
		return of(c.Peer(id))
	})
}

// CheckAnswer returns an error if a member's answer does not count, because it comes from another
// incarnation than the one that the configuration names. Other implementations may send 0, which names no
// incarnation and counts.
func (c *State) CheckAnswer(from proto.NodeID, incarnation uint64) error {
	named := c.configuration.Incarnation(from)
	if incarnation == 0 || incarnation == named || named == proto.AnyInitialMember || c.settings.Incarnation == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s has lost its data, or has another data directory (incarnation %016x, but configuration entry %d expects %016x): "+proto.AddAgain,
		proto.ErrOtherDisk, from, incarnation, c.configuration.Index, named)
}

// A configuration is in force as soon as its entry is appended, committed or not (thesis §4.1). If the entry is
// replaced, the previous configuration is in force again.

// adopt puts a configuration into force whose entry was appended.
func (c *Core) adopt(next proto.Configuration) {
	if c.configuration.Index > 0 {
		c.earlier = append(slices.Clip(c.earlier), c.configuration)
	}
	c.removals.record(c.configuration, next)
	c.endDismissal(next)
	c.putInForce(next)
	c.NoteChange()
}

// putInForce makes next the configuration in force.
func (c *Core) putInForce(next proto.Configuration) {
	_, member := next.Member(c.settings.ID)
	c.configuration = withLegacyIncarnations(next, c.legacyOrigins())
	c.belonged = c.belonged || member
	c.checkOwnKind(next)
	if c.removed && c.Counts(next) { // it was added again
		c.removed, c.ending = false, nil
	}
	c.reconfigured++
	c.contactEnds = 0 // the majority may be another one
}

// adoptFrom puts the configurations into force that are among appended entries, and notes marks.
func (c *Core) adoptFrom(entries proto.Entries) error {
	for entry := range entries.All() {
		if entry.Kind == proto.EntryCommand {
			continue
		}
		if err := proto.CheckKind(entry); err != nil {
			return c.Fail(err)
		}
		if entry.Kind == proto.EntryNoop && string(entry.Data) == ComparisonMark {
			c.marked = entry.Index
		}
		c.NoteFloor(entry)
		if !proto.IsConfiguration(entry.Kind) || entry.Index <= min(c.configuration.Index, c.snapshot.Index) { // a deferred snapshot has overtaken it
			continue
		}
		next, err := proto.DecodeConfiguration(entry.Index, slices.Clone(entry.Data))
		if err != nil {
			return c.Fail(fmt.Errorf("raft: node %s: %w", c.settings.ID, err))
		}
		c.adopt(next)
	}
	return nil
}

// rollBack returns to the configuration before first, because the entries from there on are
// replaced.
func (c *Core) rollBack(first proto.Index) {
	for c.configuration.Index >= first && len(c.earlier) > 0 {
		last := len(c.earlier) - 1
		before := c.earlier[last]
		c.earlier = c.earlier[:last]
		c.NoteChange()
		if before.Founding != c.configuration.Founding {
			c.bootstrapped = c.lastChange
		}
		c.putInForce(before)
	}
}

// firstConfiguration returns the configuration with which a leader begins. It gives up a restore that is not
// decided, because the rest of the state was with an earlier leader. It leaves a decision as it is, because that says
// what the snapshot holds.
func (c *Core) firstConfiguration() (first proto.Configuration, isNew bool) {
	if c.configuration.Restore.IsDecided() {
		return c.configuration, false
	}
	if first = c.markedIfCopy(c.namedByVoters()); first.Restore.IsUnderWay() {
		first.Restore = proto.Restore{}
	}
	isNewOrAlone := c.log.Last() == BootstrapIndex || len(first.Members) == 1 // otherwise the driver waits for the word of each member
	if first.TaggedFrom == 0 && isNewOrAlone && first.SessionNames().CanTag(c.currentTerm) {
		first.TaggedFrom = c.log.Last() + 1
	}
	return first, string(first.Encode()) != string(c.configuration.Data)
}

// ConfigurationAt returns the configuration that is in force at an entry. A snapshot of that entry
// contains it (§5.1).
func (c *State) ConfigurationAt(index proto.Index) proto.Configuration {
	return *c.configurationAt(index)
}

func (c *State) configurationAt(index proto.Index) *proto.Configuration {
	at := &c.configuration
	for i := len(c.earlier) - 1; i >= 0 && at.Index > index; i-- {
		at = &c.earlier[i]
	}
	return at
}

// SessionNames returns those of the committed configuration.
func (c *State) SessionNames() proto.SessionNames {
	return c.configurationAt(c.commitIndex).SessionNames()
}

// RestoreAt returns what the configuration at an entry says about a restore.
func (c *State) RestoreAt(index proto.Index) proto.Restore { return c.configurationAt(index).Restore }

// KnowsConfigurationAt reports whether the configuration that is in force at an entry is still
// known.
func (c *State) KnowsConfigurationAt(index proto.Index) bool {
	return c.configurationAt(index).Index <= index
}

// hasCommitted reports whether the committed configuration meets a condition, or an earlier one that is still kept.
func (c *Core) hasCommitted(meets func(proto.Configuration) bool) bool {
	committed := c.ConfigurationAt(c.commitIndex)
	return meets(committed) || slices.ContainsFunc(c.earlier, func(one proto.Configuration) bool { return one.Index < committed.Index && meets(one) })
}

// forgetConfigurations drops old configurations. decided is an entry that is committed, and on disk after the
// next write. The configuration in force there is kept. So is the one before it, because the members that were
// removed between the two may not know that yet.
func (c *Core) forgetConfigurations(decided proto.Index) {
	n := 0
	for n < len(c.earlier) && c.earlier[n].Index <= decided {
		n++
	}
	if n == len(c.earlier) && c.configuration.Index <= decided {
		n++
	}
	c.earlier = slices.Clone(c.earlier[max(0, n-2):])
}

// KnownConfigurations yields the earlier configurations, and then the one in force.
func (c *State) KnownConfigurations(yield func(proto.Configuration) bool) {
	for _, one := range c.earlier {
		if !yield(one) {
			return
		}
	}
	yield(c.configuration)
}

// configurationEntries returns the configurations that are still known.
func (c *Core) configurationEntries() []proto.ConfigurationEntry {
	var entries []proto.ConfigurationEntry
	for configuration := range c.KnownConfigurations {
		if configuration.Index > 0 {
			entries = append(entries, proto.ConfigurationEntry{Index: configuration.Index, Data: configuration.Data})
		}
	}
	return entries
}

// loadConfigurations restores the configurations that the storage keeps beside the log. It ignores
// those whose entries are not in the log, except that of a deferred snapshot, and forgets those that are not needed.
func (c *Core) loadConfigurations(state proto.HardState) error {
	for _, entry := range state.Configurations {
		if entry.Index > c.log.Last() && (c.configuration.Index > 0 || c.log.Compacted().Index == 0) {
			break
		}
		next, err := proto.DecodeConfiguration(entry.Index, entry.Data)
		if err != nil {
			return err
		}
		if c.configuration.Index > 0 {
			c.earlier = append(c.earlier, c.configuration)
		}
		c.putInForce(next)
	}
	c.fillLegacyIncarnations(state.Contacts)
	c.removed = state.Removed && !c.Counts(c.configuration)
	c.removals.since = c.configuration.Index
	c.forgetConfigurations(c.commitIndex)
	if _, member := c.configuration.Member(c.settings.ID); c.settings.Begins.Joins() && !member {
		c.belonged = false // it was removed, and waits until it is added again
	}
	if c.configuration.Index == 0 && !c.joined && !c.settings.Begins.Joins() {
		return fmt.Errorf("raft: the storage of node %q has lost its first entry: "+proto.DiscardData+", then "+proto.AddAgain, c.settings.ID)
	}
	return nil
}

// MemberIncarnations lists the members for a request. It includes those whose removal is not committed, because an initial member
// that is missing from the list gives up its slot for good.
func (c *State) MemberIncarnations() []proto.Contact {
	roster := c.configuration.MemberIncarnations()
	for _, m := range c.ConfigurationAt(c.commitIndex).MemberIncarnations() {
		if _, isListed := proto.FindIncarnation(roster, m.ID); !isListed {
			roster = append(roster, m)
		}
	}
	if len(roster) > proto.MaxContacts {
		return nil
	}
	return roster
}

// WasMemberAt reports whether this node is known to have been a member at an entry, with its present incarnation.
func (c *State) WasMemberAt(index proto.Index) bool {
	return c.KnowsConfigurationAt(index) && c.Counts(c.ConfigurationAt(index))
}
