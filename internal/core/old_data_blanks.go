package core

import (
	"maps"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// What only the stored data of earlier releases needs: the blanks in an entry 1 that initial members of version 0.4.0 have
// written without each other's consent. A blank matches any incarnation that has begun with that entry.
//
// This is safe because two majorities still share an id. That member forgets a promise only if it loses its data, and an empty
// node matches no blank. An entry that fills in blanks keeps the ids, so the majorities before and after it share an incarnation.

// Bootstrap returns the state with which such an initial member has started: entry 1 of term 1, committed, with all
// members sorted by ID. Its bytes are the same on all of them.
func Bootstrap(self proto.NodeID, cluster string, group proto.GroupID, initialMembers map[proto.NodeID]string, incarnation uint64) proto.SaveBatch {
	first := proto.Configuration{Members: FirstMembers(initialMembers)}
	state := &proto.HardState{
		ID: self, Term: 1, Incarnation: incarnation, Fingerprint: Fingerprint(cluster, group, first.Members),
		Configurations: []proto.ConfigurationEntry{{Index: 1, Data: first.Encode()}},
	}
	return proto.SaveBatch{HardState: state, Commit: 1, Entries: bootstrapEntries(first)}
}

// nameInitialMember names the incarnation of an initial member that has answered this leader. From then on
// this incarnation counts, and no other. Such an entry changes no ID, so it does not wait for the end of
// other changes. A majority may depend on it.
func (c *Core) nameInitialMember(now time.Duration, id proto.NodeID, incarnation uint64) {
	if c.HasAskedSuccessor() || c.configuration.Restore.IsUnderWay() {
		return // the member answers the next leader too
	}
	next := c.configuration
	next.Origins = maps.Clone(next.Origins)
	next.Origins[id] = proto.Origin{Incarnation: incarnation}
	size := len(next.Encode())
	for _, entry := range c.configurationEntries() {
		size += len(entry.Data)
	}
	if size <= proto.MaxConfigurations*proto.MaxConfigurationBytes { // otherwise it waits until commits have freed capacity
		c.appendConfiguration(now, next)
	}
}

// namedByVoters returns the configuration with which a leader begins. As long as the log does not
// name the incarnations of all initial members, it adds the leader's own incarnation and those of its voters.
// The first leader of the cluster also draws the Founding number.
func (c *Core) namedByVoters() proto.Configuration {
	next := c.configuration
	next.Origins = maps.Clone(next.Origins)
	awaitUnnamedLearners(next)
	for id, from := range next.Origins {
		incarnation := c.ballots[id].incarnation
		if id == c.settings.ID {
			incarnation = c.settings.Incarnation
		}
		if from.Incarnation == 0 && from.Added == 0 && incarnation > 0 && (id == c.settings.ID || c.ballots[id].granted) {
			next.Origins[id] = proto.Origin{Incarnation: incarnation}
			if id == c.settings.ID && c.log.Last() == BootstrapIndex {
				next.Founding = c.random.Uint64() | 1
			}
		}
	}
	return next
}

// mayWaitToBeAdded reports whether this initial member can become a node that waits to be added. That is safe as long
// as it has no entries: from then on its incarnation counts only where a configuration names it.
func (c *State) mayWaitToBeAdded() bool {
	return (!c.joined || c.isUndecided) && c.IsLoneInitialMember() && c.log.Last() == BootstrapIndex && c.role != proto.Candidate
}

// isBlank reports whether this node is an initial member that has got no entry from a leader.
func (c *State) isBlank() bool {
	return c.log.Last() == BootstrapIndex && c.IsLoneInitialMember() && !c.isUndecided
}

// AwaitsFirstLeader reports whether this node is blank, and has never heard of a leader.
func (c *State) AwaitsFirstLeader() bool { return c.isBlank() && c.learned.KnownMembers == nil }

// recordFirstLeader makes a blank node remember that its cluster has had a leader, because its log does not say so. The peer
// leads, follows a leader, or has entries of one.
func (c *Core) recordFirstLeader(peer proto.NodeID) {
	if c.AwaitsFirstLeader() {
		c.learned.KnownMembers = []proto.Contact{{ID: peer}}
		c.NoteChange()
	}
}

// suspendBootstrap keeps an initial member from voting and campaigning, because a leader has sent entries to another incarnation
// of its id. So the cluster exists. The next list of its members decides whether this node stops or waits to be added.
func (c *Core) suspendBootstrap() {
	if !c.isUndecided {
		c.joined, c.isUndecided = true, true
		c.NoteChange()
	}
}

// abandonBootstrap makes an initial member wait to be added, because its cluster exists and has removed it.
func (c *Core) abandonBootstrap(h proto.Header, members []proto.Contact) {
	incarnation, isListed := proto.FindIncarnation(members, c.settings.ID)
	isOut := len(members) > 0 && (!isListed || incarnation == proto.AwaitedIncarnation)
	if isOut && h.Fingerprint == c.settings.Fingerprint && c.mayWaitToBeAdded() {
		c.joined, c.isUndecided = true, false
		c.NoteChange()
		c.Info("wait to be added", h.From, "this node was started as an initial member, but its cluster exists without it")
	}
}

// BlankEntryFound makes a new node begin with the entry 1 that another initial member has from version 0.4.0, and for which it
// can find no majority otherwise. There must have been a moment at which no initial member knew of a leader, and
// the latest election was known to be lost.
type BlankEntryFound struct {
	Members []proto.Member
	Term    proto.Term // the latest that any of them was in; an earlier incarnation of this node may have voted in it
}

func (BlankEntryFound) IsEvent() {}

func (c *Core) handleBlankEntryFound(now time.Duration, e BlankEntryFound) {
	if c.IsNew() && !c.settings.NeverBootstraps && !c.IsWitness() && e.Term < proto.MaxTerm {
		c.joined = false
		c.beginLog(now, Fingerprint(c.settings.Cluster, c.settings.Group, e.Members), bootstrapEntries(proto.Configuration{Members: e.Members}))
		if e.Term > BootstrapTerm {
			c.becomeFollower(now, e.Term, "") // as if it had lost that election too
			c.votedFor, c.votedIncarnation = c.settings.ID, c.settings.Incarnation
		}
		c.beginQuietPeriod(now)
		c.Info("bootstrap cluster", "", "another initial member has begun with version 0.4.0: %s", c.configuration)
	}
}
