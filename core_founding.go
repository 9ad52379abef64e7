package raft

import (
	"crypto/sha256"
	"maps"
	"time"

	"github.com/raft/raft/internal/wire"
)

// Every founding member starts with this entry. The one after it has the number of the founding.
const (
	foundingIndex Index = 1
	foundingTerm  Term  = 1
)

// bootstrap returns the state with which every founding member starts: entry 1 of term 1,
// committed, with all members sorted by ID. Its bytes are the same on all of them. The fingerprint
// of the cluster is a hash of the cluster's name and these bytes, so nodes that were founded with
// other peers belong to another cluster.
func bootstrap(self NodeID, cluster string, founders map[NodeID]string, incarnation uint64) SaveBatch {
	var first configuration
	for _, id := range sortedKeys(founders) {
		first.members = append(first.members, Member{ID: id, Address: founders[id], Role: Voter})
	}
	data := first.encode()
	sum := sha256.Sum256(append(wire.AppendString(nil, cluster), data...))
	state := &HardState{
		ID: self, Term: 1, Incarnation: incarnation, Fingerprint: [16]byte(sum[:16]),
		Configurations: []ConfigurationEntry{{1, data}},
	}
	return SaveBatch{
		HardState: state,
		Commit:    1,
		Entries:   MakeEntries(LogEntry{Term: 1, Index: 1, Kind: first.kind(), Data: data}),
	}
}

// foundingWanted: a node that waits to be added is to found a cluster, since the other founders wait
// like it.
type foundingWanted struct {
	first   SaveBatch // what bootstrap has returned
	invited []Contact // the disks of the founders at a moment when none of them knew a cluster
}

// isNew reports whether this node waits to be added and has never been called by a cluster.
func (c *core) isNew() bool {
	return c.settings.fingerprint == [16]byte{} && c.configuration.index == 0 && c.currentTerm == 0
}

// found makes a new node a founding member. Like any founder it first waits for a living leader.
func (c *core) found(now time.Duration, e foundingWanted) {
	first := e.first
	if !c.isNew() {
		return
	}
	c.learned.invited = e.invited
	c.settings.fingerprint, c.joined = first.HardState.Fingerprint, false
	c.becomeFollower(now, foundingTerm, "")
	if c.log.replaceFrom(first.Entries) != nil || c.adoptFrom(first.Entries) != nil {
		panic("raft: the first entry does not fit into an empty log")
	}
	c.commitTo(foundingIndex)
	c.noteBeginning()
	c.keepQuiet(now)
	c.note("found cluster", "", "no member of Peers knows one: %s", c.configuration)
}

// noteBeginning records that this node is about to found a cluster of one, if it is.
func (c *core) noteBeginning() {
	if c.soleVoter() && c.log.last() == foundingIndex && historyOf(c.currentTerm) == 0 {
		c.beganAlone, c.learned.isAlone = true, true // it is written with the first vote
	}
}

// namesOtherDisk reports whether the configuration names a disk other than this node's.
func (c *core) namesOtherDisk() bool {
	for id, from := range c.configuration.origins {
		if from.disk > 0 && from.disk != awaitedDisk && (id != c.settings.id || from.disk != c.settings.incarnation) {
			return true
		}
	}
	return false
}

// founderHeard: a founding member has answered this leader, and the configuration does not name its
// disk.
type founderHeard struct {
	id   NodeID
	disk uint64
}

// handleFounderHeard names the disk of a founding member. From then on this disk counts, and no
// other. Such an entry changes no ID, so it does not wait for the end of other changes. A majority
// may depend on it.
func (c *core) handleFounderHeard(now time.Duration, e founderHeard) {
	if c.hasAskedSuccessor() {
		return // the founder answers again, to whoever leads then
	}
	next := c.configuration
	next.origins = maps.Clone(next.origins)
	next.origins[e.id] = origin{disk: e.disk}
	size := len(next.encode())
	for _, entry := range c.configurationEntries() {
		size += len(entry.Data)
	}
	if size <= maxConfigurations*maxConfigurationBytes { // else it waits until commits have made room
		c.enter(now, next)
	}
}

// namedByVoters returns the configuration with which a leader begins. As long as the log does not
// name the disks of all founding members, it adds the leader's own disk and those of its voters.
// The first leader of the cluster also draws the number of the founding. A learner that version 0.1.0
// has added, and whose disk this node does not know, awaits one.
func (c *core) namedByVoters() configuration {
	next := c.configuration
	next.origins = maps.Clone(next.origins)
	for id, from := range next.origins {
		if from.disk == 0 && from.added > 0 && !next.isVoter(id) {
			next.origins[id] = origin{from.added, awaitedDisk}
		}
		disk := c.ballots[id].disk
		if id == c.settings.id {
			disk = c.settings.incarnation
		}
		if from.disk == 0 && from.added == 0 && disk > 0 && (id == c.settings.id || c.ballots[id].granted) {
			next.origins[id] = origin{disk: disk}
			if id == c.settings.id && c.log.last() == foundingIndex {
				next.founding = c.chance.Uint64() | 1
			}
		}
	}
	return next
}
