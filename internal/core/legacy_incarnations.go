package core

import (
	"bytes"
	"maps"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Version 0.1.0 leaves the incarnations of initial members, and of members that it adds, out of the log. It keeps them
// beside the log, and its leaders list them in heartbeats. The configurations in memory name these incarnations,
// until a leader of a later release writes them into the log.

// legacyOrigins returns the latest addition of each id in the configurations that are or may again be in force.
// The result is empty if the cluster has a Founding number.
func (c *Core) legacyOrigins() map[proto.NodeID]proto.Origin {
	if c.configuration.Founding != 0 {
		return nil
	}
	names, committed := map[proto.NodeID]proto.Origin{}, c.ConfigurationAt(c.commitIndex).Index
	for one := range c.KnownConfigurations {
		if one.Index >= committed {
			maps.Copy(names, one.Origins)
		}
	}
	return names
}

// fillLegacyIncarnations gives incarnations to the latest additions of their ids, where these have none. It reports whether
// legacyOrigins has changed.
func (c *Core) fillLegacyIncarnations(contacts []proto.Contact) bool {
	before, known := c.legacyOrigins(), map[proto.NodeID]proto.Origin{}
	for _, contact := range contacts {
		known[contact.ID] = proto.Origin{Added: before[contact.ID].Added, Incarnation: contact.Incarnation}
	}
	c.earlier = slices.Clone(c.earlier)
	for i, one := range c.earlier {
		c.earlier[i] = withLegacyIncarnations(one, known)
	}
	c.configuration = withLegacyIncarnations(c.configuration, known)
	return !maps.Equal(before, c.legacyOrigins())
}

// withLegacyIncarnations returns c with the known incarnations of the members for which it names none. An incarnation
// belongs to one addition of its id.
func withLegacyIncarnations(c proto.Configuration, known map[proto.NodeID]proto.Origin) proto.Configuration {
	if c.Founding != 0 {
		return c
	}
	c.Origins = maps.Clone(c.Origins)
	for id, from := range c.Origins {
		if name := known[id]; from.Incarnation == 0 && name.Added == from.Added && name.Incarnation != proto.AwaitedIncarnation {
			c.Origins[id] = name
		}
	}
	return c
}

// savedContacts returns HardState.Contacts. They include a member whose removal may be rolled back to an entry
// that does not name its incarnation.
func (c *Core) savedContacts() []proto.Contact {
	all := c.configuration
	if all.Founding == 0 && slices.ContainsFunc(c.earlier, func(one proto.Configuration) bool { return !bytes.Equal(one.Encode(), one.Data) }) {
		all = proto.Configuration{Origins: c.legacyOrigins()} // those of the present configuration come last
		for _, id := range proto.SortedKeys(all.Origins) {
			all.Members = append(all.Members, proto.Member{ID: id})
		}
	}
	contacts := all.Contacts(c.settings.ID)
	return contacts[:min(len(contacts), proto.MaxContacts)]
}

// recordLegacyIncarnations records the incarnations that a leader of version 0.1.0 counts: those that it lists, and its own.
// They belong to its configuration, in which an id may have been added again.
func (c *Core) recordLegacyIncarnations(r *proto.Heartbeat) {
	isOld := r.Disk == 0 && r.Configuration == c.configuration.Index
	if isOld && c.fillLegacyIncarnations(append(slices.Clip(r.Contacts), proto.Contact{ID: r.From, Incarnation: r.Incarnation})) {
		c.NoteChange()
	}
}

// legacyIncarnationIn returns the incarnation that a heartbeat names for a member in Contacts, or 0 if it names none.
// Leaders of version 0.1.0 name incarnations nowhere else.
func legacyIncarnationIn(r *proto.Heartbeat, id proto.NodeID) uint64 {
	incarnation, _ := proto.FindIncarnation(r.Contacts, id)
	return incarnation
}
