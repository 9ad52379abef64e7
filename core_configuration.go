package raft

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// counts reports whether a configuration names this node's disk. For a founding member it may name
// none yet. The disk then counts unless it began by waiting to be added, because such a disk may
// have replaced that of a founding member, whose promises are lost.
func (c *core) counts(configuration configuration) bool {
	own, member := configuration.origins[c.settings.id]
	return member && (own.disk == c.settings.incarnation || own.disk == 0 && own.added == 0 && !c.joined)
}

// isVoterOf reports whether this node, with its disk, is a voter of a configuration.
func (c *core) isVoterOf(configuration configuration) bool {
	return c.counts(configuration) && configuration.isVoter(c.settings.id)
}

// soleVoter reports whether this node alone is a majority.
func (c *core) soleVoter() bool {
	return c.isVoterOf(c.configuration) && c.configuration.voters() == 1
}

// reached returns the largest value that a majority has reached. own is the value of this node, if
// it counts, and of returns those of other members.
func (c *core) reached(own uint64, of func(*progress) uint64) uint64 {
	if !c.counts(c.configuration) {
		own = 0
	}
	return c.configuration.reached(func(id NodeID) uint64 {
		if id == c.settings.id {
			return own
		}
		return of(c.peer(id))
	})
}

// checkAnswer returns an error if a member's answer does not count, because it comes from another
// disk than the one that the configuration names. Other implementations may send 0, which names no
// disk and counts.
func (c *core) checkAnswer(from NodeID, disk uint64) error {
	named := c.configuration.disk(from)
	if disk == 0 || disk == named || named == anyFounder || c.settings.incarnation == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s answers with disk %016x, and the configuration of entry %d names %016x: what it promised before is lost; remove the member, then add it with Join", ErrOtherDisk, from, disk, c.configuration.index, named)
}

// The configurations of a log (thesis §4.1). Each is in force as soon as its entry is appended,
// committed or not. If the entry is replaced, the configuration before it is in force again.

// adopt puts a configuration into force whose entry was appended.
func (c *core) adopt(next configuration) {
	if c.configuration.index > 0 {
		c.earlier = append(slices.Clip(c.earlier), c.configuration)
	}
	c.putInForce(next)
	c.noteChange()
}

// putInForce makes next the configuration in force.
func (c *core) putInForce(next configuration) {
	_, member := next.member(c.settings.id)
	c.configuration = next.withNames(c.oldNames())
	c.belonged = c.belonged || member
	if c.removed && c.counts(next) { // it was added again
		c.removed, c.ending = false, nil
	}
	c.reconfigured++
}

// adoptFrom puts the configurations into force that are among appended entries, and notes marks.
func (c *core) adoptFrom(entries Entries) error {
	for entry := range entries.All() {
		if err := checkKind(entry); err != nil {
			return c.fail(err)
		}
		if entry.Kind == EntryNoop && string(entry.Data) == comparisonMark {
			c.marked = entry.Index
		}
		if !isConfiguration(entry.Kind) {
			continue
		}
		next, err := decodeConfiguration(entry.Index, slices.Clone(entry.Data))
		if err != nil {
			return c.fail(fmt.Errorf("raft: node %s: %w", c.settings.id, err))
		}
		c.adopt(next)
	}
	return nil
}

// rollBack returns to the configuration before first, because the entries from there on are
// replaced.
func (c *core) rollBack(first Index) {
	for c.configuration.index >= first && len(c.earlier) > 0 {
		last := len(c.earlier) - 1
		before := c.earlier[last]
		c.earlier = c.earlier[:last]
		c.putInForce(before)
		c.noteChange()
	}
}

// configurationAt returns the configuration that is in force at an entry. A snapshot of that entry
// contains it (§5.1).
func (c *core) configurationAt(index Index) configuration {
	at := c.configuration
	for i := len(c.earlier) - 1; i >= 0 && at.index > index; i-- {
		at = c.earlier[i]
	}
	return at
}

// knowsConfigurationAt reports whether the configuration that is in force at an entry is still
// known.
func (c *core) knowsConfigurationAt(index Index) bool { return c.configurationAt(index).index <= index }

// forgetConfigurations forgets old configurations. settled is an entry that is committed, and on
// disk after the next write. The configuration in force there is kept, and so is the one before it,
// because the members that were removed between them may not know it yet.
func (c *core) forgetConfigurations(settled Index) {
	n := 0
	for n < len(c.earlier) && c.earlier[n].index <= settled {
		n++
	}
	if n == len(c.earlier) && c.configuration.index <= settled {
		n++
	}
	c.earlier = slices.Clone(c.earlier[max(0, n-2):])
}

// configurationEntries returns the configurations that are still known.
func (c *core) configurationEntries() []ConfigurationEntry {
	var entries []ConfigurationEntry
	for _, configuration := range append(slices.Clip(c.earlier), c.configuration) {
		if configuration.index > 0 {
			entries = append(entries, ConfigurationEntry{configuration.index, configuration.data})
		}
	}
	return entries
}

// loadConfigurations restores the configurations that the storage keeps beside the log. It ignores
// those whose entries are not in the log, and forgets those that are not needed.
func (c *core) loadConfigurations(state HardState) error {
	for _, entry := range state.Configurations {
		if entry.Index > c.log.last() {
			break
		}
		next, err := decodeConfiguration(entry.Index, entry.Data)
		if err != nil {
			return err
		}
		if c.configuration.index > 0 {
			c.earlier = append(c.earlier, c.configuration)
		}
		c.putInForce(next)
	}
	contacts := state.Contacts
	if c.oldNames()[c.settings.id].added > 0 { // they leave this node out
		contacts = append(slices.Clip(contacts), Contact{c.settings.id, c.settings.incarnation})
	}
	c.fillNames(contacts)
	c.removed = state.Removed && !c.counts(c.configuration)
	c.forgetConfigurations(c.commitIndex)
	if _, member := c.configuration.member(c.settings.id); c.settings.join && !member {
		c.belonged = false // it was removed, and waits until it is added again
	}
	if c.configuration.index == 0 && !c.settings.join {
		return fmt.Errorf("raft: storage of node %q holds no configuration, and has met a cluster that is to add it: start it with Join, or with an empty storage to found another cluster", c.settings.id)
	}
	return nil
}

// Version 0.1.0 leaves the disks of founders, and of members that it adds, out of the log. It keeps them
// beside the log, and its leaders list them in heartbeats. The configurations in memory have these names,
// until a leader of a later release writes them into the log.

// oldNames returns the latest addition of each id in the configurations that are or may again be in
// force, unless the cluster has a founding number.
func (c *core) oldNames() map[NodeID]origin {
	names, committed := map[NodeID]origin{}, c.configurationAt(c.commitIndex).index
	for _, one := range append(slices.Clip(c.earlier), c.configuration) {
		if one.index >= committed && c.configuration.founding == 0 {
			maps.Copy(names, one.origins)
		}
	}
	return names
}

// fillNames gives disks to the latest additions of their ids, where these have none. It reports whether
// oldNames has changed.
func (c *core) fillNames(contacts []Contact) bool {
	before, known := c.oldNames(), map[NodeID]origin{}
	for _, contact := range contacts {
		known[contact.ID] = origin{before[contact.ID].added, contact.Incarnation}
	}
	c.earlier = slices.Clone(c.earlier)
	for i, one := range c.earlier {
		c.earlier[i] = one.withNames(known)
	}
	c.configuration = c.configuration.withNames(known)
	return !maps.Equal(before, c.oldNames())
}

// withNames returns c with the known disks of the members whose disks it does not name. A disk
// belongs to one addition of its id.
func (c configuration) withNames(known map[NodeID]origin) configuration {
	c.origins = maps.Clone(c.origins)
	for id, from := range c.origins {
		if name := known[id]; c.founding == 0 && from.disk == 0 && name.added == from.added && name.disk != awaitedDisk {
			c.origins[id] = name
		}
	}
	return c
}

// savedContacts returns HardState.Contacts. They include a member whose removal may be rolled back to an
// entry that does not name its disk.
func (c *core) savedContacts() []Contact {
	all := configuration{origins: c.oldNames()}
	if !slices.ContainsFunc(c.earlier, func(one configuration) bool { return !bytes.Equal(one.encode(), one.data) }) {
		clear(all.origins)
	}
	maps.Copy(all.origins, c.configuration.origins)
	for _, id := range sortedKeys(all.origins) {
		all.members = append(all.members, Member{ID: id})
	}
	contacts := all.contacts(c.settings.id)
	return contacts[:min(len(contacts), maxContacts)]
}
