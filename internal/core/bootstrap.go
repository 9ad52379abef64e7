package core

import (
	"crypto/sha256"
	"maps"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// Every initial member starts with this entry. The one after it has the Founding number.
const (
	BootstrapIndex proto.Index = 1
	BootstrapTerm  proto.Term  = 1
)

// Bootstrap returns the state with which every initial member starts: entry 1 of term 1,
// committed, with all members sorted by ID. Its bytes are the same on all of them. The fingerprint
// of the cluster is a hash of the cluster's name, its group and these bytes, so nodes that were bootstrapped with
// other peers belong to another cluster.
func Bootstrap(self proto.NodeID, cluster string, group proto.GroupID, initialMembers map[proto.NodeID]string, incarnation uint64) proto.SaveBatch {
	first := proto.Configuration{Members: FirstMembers(initialMembers)}
	state := &proto.HardState{
		ID: self, Term: 1, Incarnation: incarnation, Fingerprint: Fingerprint(cluster, group, first.Members),
		Configurations: []proto.ConfigurationEntry{{Index: 1, Data: first.Encode()}},
	}
	return proto.SaveBatch{HardState: state, Commit: 1, Entries: bootstrapEntries(first)}
}

// FirstMembers returns the members in entry 1.
func FirstMembers(initialMembers map[proto.NodeID]string) []proto.Member {
	members := make([]proto.Member, 0, len(initialMembers))
	for _, id := range proto.SortedKeys(initialMembers) {
		members = append(members, proto.Member{ID: id, Address: initialMembers[id], Role: proto.Voter})
	}
	return members
}

// Fingerprint returns that of a cluster with this name, this group and these first members, which are sorted.
func Fingerprint(cluster string, group proto.GroupID, members []proto.Member) [16]byte {
	text := append(wire.AppendString(nil, cluster), proto.Configuration{Members: members}.Encode()...)
	if group != 0 { // group 0 may have members without a host
		text = wire.AppendUint(text, uint64(group))
	}
	sum := sha256.Sum256(text)
	return [16]byte(sum[:16])
}

func bootstrapEntries(first proto.Configuration) proto.Entries {
	return proto.MakeEntries(proto.LogEntry{Term: BootstrapTerm, Index: BootstrapIndex, Kind: first.Kind(), Data: first.Encode()})
}

// BootstrapRequested makes a node that waits to be added bootstrap a cluster, because the other initial members wait too.
type BootstrapRequested struct {
	First   proto.SaveBatch // the result of Bootstrap
	Invited []proto.Contact // the incarnations of the initial members at a moment when none of them knew a cluster

	HasListened bool // its process has waited for a live leader already
	HasPreVotes bool // all other initial members have just accepted its invitation, so none of them knows a leader
}

// IsNew reports whether this node waits to be added and has never been called by a cluster.
func (c *Core) IsNew() bool {
	return c.settings.Fingerprint == [16]byte{} && c.configuration.Index == 0 && c.currentTerm == 0
}

// handleBootstrapRequested makes a new node an initial member. Like the others it first waits for a live leader,
// unless that has been done.
func (c *Core) handleBootstrapRequested(now time.Duration, e BootstrapRequested) {
	if !c.IsNew() || c.settings.NeverBootstraps || c.IsWitness() {
		return
	}
	c.learned.Invited, c.joined = e.Invited, false
	c.beginLog(now, e.First.HardState.Fingerprint, e.First.Entries)
	c.noteBeginning()
	if e.HasListened { // a new incarnation has promised no leader to be quiet
		c.quietUntil = now
	}
	if e.HasPreVotes {
		c.unanimousUntil = now + 2*c.settings.HeartbeatInterval
	}
	c.Info("bootstrap cluster", "", "no node in Peers knows an existing cluster: %s", c.configuration)
}

// FirstTurnGiven follows a BootstrapRequested on the initial member that is to campaign before the others.
type FirstTurnGiven struct{ HasListened bool }

// handleFirstTurnGiven lets this initial member campaign as soon as the others may vote, if they have begun within a heartbeat
// interval of it. They keep their election waits, so they do not split the vote. The wait after its start still holds, unless
// something has listened in its place. A sole initial member keeps its wait, because no voter could tell it of a living leader.
func (c *Core) handleFirstTurnGiven(now time.Duration, e FirstTurnGiven) {
	switch {
	case c.SoleVoter():
	case e.HasListened:
		c.timer.hasten(now)
	default:
		c.timer.hasten(max(c.quietUntil+c.settings.HeartbeatInterval, c.startedAt+c.settings.ElectionTimeout))
	}
}

// hasPreVotesOfInitialMembers reports whether all other initial members have just said that they know no leader.
func (c *Core) hasPreVotesOfInitialMembers(now time.Duration) bool {
	return now < c.unanimousUntil && c.currentTerm == BootstrapTerm
}

// awaitsAllVotes reports whether an initial member with a majority waits a moment for the other votes. Its first entry then
// names all incarnations, which saves an entry for each late one.
func (c *Core) awaitsAllVotes(now time.Duration) bool {
	return now < c.unanimousUntil && !c.HasAllBallots()
}

// endUnanimity lets a majority decide once that moment is over.
func (c *Core) endUnanimity(now time.Duration) {
	if c.unanimousUntil == 0 || now < c.unanimousUntil {
		return
	}
	c.unanimousUntil = 0
	if c.role == proto.Candidate {
		c.countVotes(now)
	}
}

// enterCluster gives a new node the fingerprint of its cluster.
func (c *Core) enterCluster(fingerprint [16]byte) {
	c.settings.Fingerprint, c.learned.Consent = fingerprint, proto.Consent{}
	c.bootstrapped = c.NoteChange()
}

// MayForgetCluster reports whether a crash could undo one of these: the fingerprint, the commit of a bootstrap, the
// replacement of an abandoned one, or the return of a stopped initial member. Meanwhile this node applies no entry and stores
// no snapshot, because those could outlast the crash.
func (c *Core) MayForgetCluster() bool { return c.bootstrapped > c.durableChange }

// beginLog gives a new node its cluster and its first entry.
func (c *Core) beginLog(now time.Duration, fingerprint [16]byte, first proto.Entries) {
	c.enterCluster(fingerprint)
	c.becomeFollower(now, BootstrapTerm, "")
	if c.log.ReplaceFrom(first) != nil || c.adoptFrom(first) != nil {
		panic("raft: the first entry does not fit into an empty log")
	}
	c.commitTo(BootstrapIndex)
	c.beginQuietPeriod(now)
}

// noteBeginning records that this node is about to bootstrap a cluster of one, if it is.
func (c *Core) noteBeginning() {
	if c.SoleVoter() && !c.joined && c.log.Last() == BootstrapIndex && proto.HistoryOf(c.currentTerm) == 0 {
		c.beganAlone, c.learned.IsAlone = true, true // it is written with the first vote
	}
}

// namesOtherIncarnation reports whether the configuration names an incarnation other than this node's.
func (c *Core) namesOtherIncarnation() bool {
	for id, from := range c.configuration.Origins {
		if from.Incarnation > 0 && from.Incarnation != proto.AwaitedIncarnation && (id != c.settings.ID || from.Incarnation != c.settings.Incarnation) {
			return true
		}
	}
	return false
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
func (c *Core) mayWaitToBeAdded() bool {
	return (!c.joined || c.isUndecided) && c.IsLoneInitialMember() && c.log.Last() == BootstrapIndex && c.role != proto.Candidate
}

// AwaitsFirstElection reports whether this node is an initial member that has met no candidate yet.
func (c *Core) AwaitsFirstElection() bool {
	return c.IsLoneInitialMember() && !c.isUndecided && c.currentTerm == BootstrapTerm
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
