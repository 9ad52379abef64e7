package core

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// What only the stored data of earlier releases needs.
//
// A log of version 0.1.0 lacks the incarnations of initial members, and of members that this version added. They are
// beside the log, in HardState.Contacts. The configurations in memory name them, until a leader writes them into the log.
// A voter that is named in neither place gets requests whose Header.Disk is 0.
//
// A directory of a version up to 0.2.0 records neither the name of its cluster, nor that its node has led alone.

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

// fillLegacyIncarnations gives incarnations to the latest additions of their ids, where these have none.
func (c *Core) fillLegacyIncarnations(contacts []proto.Contact) {
	before, known := c.legacyOrigins(), map[proto.NodeID]proto.Origin{}
	if before[c.settings.ID].Added > 0 { // the contacts omit this node
		contacts = append(slices.Clip(contacts), proto.Contact{ID: c.settings.ID, Incarnation: c.settings.Incarnation})
	}
	for _, contact := range contacts {
		known[contact.ID] = proto.Origin{Added: before[contact.ID].Added, Incarnation: contact.Incarnation}
	}
	c.earlier = slices.Clone(c.earlier)
	for i, one := range c.earlier {
		c.earlier[i] = withLegacyIncarnations(one, known)
	}
	c.configuration = withLegacyIncarnations(c.configuration, known)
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

// awaitUnnamedLearners lets any incarnation become the first of a learner that has none. A voter may have promised
// something with another one.
func awaitUnnamedLearners(next proto.Configuration) {
	for id, from := range next.Origins {
		if from.Incarnation == 0 && from.Added > 0 && !next.Votes(id) {
			next.Origins[id] = proto.Origin{Added: from.Added, Incarnation: proto.AwaitedIncarnation}
		}
	}
}

// hasFirstMembers stands in for Learned.IsAlone: only the first leader's own entry has changed the configuration.
func (c *State) hasFirstMembers() bool { return c.configuration.Index <= BootstrapIndex+1 }

// keepAlone records what hasFirstMembers shows, before a later leader's first entry hides it.
func (c *Core) keepAlone() {
	if len(c.configuration.Members) == 1 && c.configuration.Index == BootstrapIndex+1 && proto.HistoryOf(c.currentTerm) == 0 {
		c.learned.IsAlone = true
	}
}

// isUnnamedCopy reports whether a directory whose last name is unknown is started as a copy. It is if mayBeCopy holds
// and Peers has a majority at other addresses than the log. Fewer copies elect no leader, and the original refuses
// them by their name.
func (c *State) isUnnamedCopy(fingerprint [16]byte, peers map[proto.NodeID]string) bool {
	isElsewhere := func(id proto.NodeID) uint64 {
		m, _ := c.configuration.Member(id)
		return proto.BoolToUint(id == c.settings.ID || peers[id] != "" && peers[id] != m.Address)
	}
	namesOthers := slices.ContainsFunc(c.configuration.Members, func(m proto.Member) bool { return m.ID != c.settings.ID && isElsewhere(m.ID) == 1 })
	return namesOthers && c.mayBeCopy(fingerprint) && c.configuration.QuorumValue(isElsewhere) == 1
}

// mayBeCopy reports whether a directory whose last name is unknown has moved, and has a name that the
// fingerprint does not confirm. The fingerprint can confirm it while a configuration still shows the initial members.
func (c *State) mayBeCopy(fingerprint [16]byte) bool {
	own, isMember := c.configuration.Member(c.settings.ID)
	if c.settings.Cluster == "" || !isMember || own.Address == c.settings.Address {
		return false
	}
	return !slices.ContainsFunc(append(slices.Clip(c.earlier), c.configuration), func(one proto.Configuration) bool {
		initialMembers := map[proto.NodeID]string{}
		for _, m := range one.Members {
			if one.Origins[m.ID].Added == 0 {
				initialMembers[m.ID] = m.Address
			}
		}
		return Bootstrap(c.settings.ID, c.settings.Cluster, c.settings.Group, initialMembers, 0).HardState.Fingerprint == fingerprint
	})
}

// ClaimedName returns the name that a candidate states. It is empty unless the node may be a copy.
func (c *State) ClaimedName() string {
	if c.learned.LastUse.IsKnown() || !c.mayBeCopy(c.settings.Fingerprint) {
		return ""
	}
	return c.settings.Cluster
}

// CheckName returns an error for a candidate that may be a copy, and has another name than this node.
func (c *State) CheckName(request proto.PeerRequest) error {
	if r, ok := request.(*proto.VoteRequest); ok && r.Cluster != "" && r.Cluster != c.settings.Cluster {
		return fmt.Errorf("%w: %s has moved and is configured for cluster %q, and %s belongs to cluster %q: it is treated as a copy",
			proto.ErrWrongCluster, r.From, r.Cluster, c.settings.ID, c.settings.Cluster)
	}
	return nil
}
