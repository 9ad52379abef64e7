package core

import (
	"crypto/sha256"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// Every initial member starts with this entry.
const (
	BootstrapIndex proto.Index = 1
	BootstrapTerm  proto.Term  = 1
)

// FirstMembers returns the members that Config.Peers stands for.
func FirstMembers(initialMembers map[proto.NodeID]string) []proto.Member {
	members := make([]proto.Member, 0, len(initialMembers))
	for _, id := range proto.SortedKeys(initialMembers) {
		members = append(members, proto.Member{ID: id, Address: initialMembers[id], Role: proto.Voter})
	}
	return members
}

// Fingerprint returns that of a cluster with this name, this group and these first members, which are sorted. So
// nodes that were bootstrapped with other peers belong to another cluster.
func Fingerprint(cluster string, group proto.GroupID, members []proto.Member) [16]byte {
	text := append(wire.AppendString(nil, cluster), proto.Configuration{Members: members}.Encode()...)
	if group != 0 { // group 0 has the fingerprint of a cluster that is no group
		text = wire.AppendUint(text, uint64(group))
	}
	sum := sha256.Sum256(text)
	return [16]byte(sum[:16])
}

func bootstrapEntries(first proto.Configuration) proto.Entries {
	return proto.MakeEntries(proto.LogEntry{Term: BootstrapTerm, Index: BootstrapIndex, Kind: first.Kind(), Data: first.Encode()})
}

// IsNew reports whether this node waits to be added and has never been called by a cluster.
func (c *State) IsNew() bool {
	return c.settings.Fingerprint == [16]byte{} && c.configuration.Index == 0 && c.currentTerm == 0
}

// listenTimeouts is for how many election timeouts after its start a new node takes part in no bootstrap. It may have lost the disk
// with which it has belonged to a cluster. Within three that cluster elects a leader, which then contacts it.
const listenTimeouts = 4

// ListensUntil returns the end of that time.
func (c *State) ListensUntil() time.Duration {
	if c.conditions.HasListened {
		return 0
	}
	return c.startedAt + listenTimeouts*c.settings.ElectionTimeout
}

// FirstTurnGiven makes an initial member that has just got entry 1 campaign before the others. They keep their election waits, so
// they do not split the vote.
type FirstTurnGiven struct{}

// enterCluster gives a new node the fingerprint of its cluster.
func (c *Core) enterCluster(fingerprint [16]byte) {
	c.settings.Fingerprint, c.learned.Consent = fingerprint, proto.Consent{}
	c.bootstrapped = c.NoteChange()
}

// MayForgetCluster reports whether a crash could undo one of these: the fingerprint, the commit of a bootstrap, the
// replacement of an abandoned one, or the return of a stopped initial member. Meanwhile this node applies no entry and stores
// no snapshot, because those could outlast the crash.
func (c *State) MayForgetCluster() bool { return c.bootstrapped > c.durableChange }

// beginLog gives a new node its cluster and its first entry.
func (c *Core) beginLog(now time.Duration, fingerprint [16]byte, first proto.Entries) {
	c.learned.KnownMembers = nil // all of them are initial members, and have said that they know no cluster
	c.enterCluster(fingerprint)
	c.becomeFollower(now, BootstrapTerm, "")
	if c.log.ReplaceFrom(first) != nil || c.adoptFrom(first) != nil {
		panic("raft: the first entry does not fit into an empty log")
	}
	c.commitTo(BootstrapIndex)
}

// namesOtherIncarnation reports whether the configuration names an incarnation other than this node's.
func (c *State) namesOtherIncarnation() bool {
	for id, from := range c.configuration.Origins {
		if from.Incarnation > 0 && from.Incarnation != proto.AwaitedIncarnation && (id != c.settings.ID || from.Incarnation != c.settings.Incarnation) {
			return true
		}
	}
	return false
}
