package core

import (
	"crypto/sha256"

	proto "github.com/raft/raft/internal/proto"
)

// A copy of a directory has the fingerprint and the incarnation of a member. Only the way it is started tells
// the two apart. A member changes the name of its cluster or its own address, and a copy changes both.
// The copy then gets another fingerprint, which all copies under that name share.

// NameAndAddress returns the cluster name and the address with which the node was started.
func (s *Settings) NameAndAddress() proto.NameAndAddress {
	return proto.NameAndAddress{Cluster: s.Cluster, Address: s.Address}
}

func (c *State) NameAndAddress() proto.NameAndAddress { return c.settings.NameAndAddress() }

// Identify returns the fingerprint with which a node that starts must continue, and what it has to
// record with it.
func (c *State) Identify(peers map[proto.NodeID]string) ([16]byte, proto.Learned) {
	fingerprint, next := c.settings.Fingerprint, c.learned
	if fingerprint == [16]byte{} || next.LastUse == c.NameAndAddress() {
		return fingerprint, next
	}
	if p := next.FormerCluster; p.Fingerprint != [16]byte{} && p.Term == c.currentTerm && p.Last == c.log.Last() {
		fingerprint, next.LastUse = p.Fingerprint, p.NameAndAddress
	}
	next.FormerCluster = proto.FormerCluster{}
	if !c.isCopy(fingerprint, next.LastUse, peers) {
		return fingerprint, next
	}
	next.FormerCluster = proto.FormerCluster{NameAndAddress: next.LastUse, Fingerprint: fingerprint, Term: c.currentTerm, Last: c.log.Last()}
	next.LastUse = c.NameAndAddress()
	sum := sha256.Sum256(append(fingerprint[:], c.settings.Cluster...))
	return [16]byte(sum[:16]), next
}

// isCopy reports whether a directory is started as a copy.
func (c *State) isCopy(fingerprint [16]byte, last proto.NameAndAddress, peers map[proto.NodeID]string) bool {
	if last.IsKnown() {
		return c.NameAndAddress().IsCopyOf(last)
	}
	return c.isUnnamedCopy(fingerprint, peers)
}

// recordName records how a node was started. A node that may be a copy waits until it has a leader.
// The first record of a new incarnation, or of a cluster without a name, is written with the next term.
func (c *Core) recordName() {
	isKnown := c.learned.LastUse.IsKnown()
	if c.learned.LastUse == c.NameAndAddress() || !isKnown && c.leader == "" && c.mayBeCopy(c.settings.Fingerprint) {
		return
	}
	c.learned.LastUse = c.NameAndAddress()
	if isKnown || c.settings.Cluster != "" && c.currentTerm > BootstrapTerm {
		c.NoteChange()
	}
}

// nextTerm returns the term to campaign in. The first candidate of a copy begins a history, because another
// member may have been copied later, with entries of the original's next terms.
func (c *Core) nextTerm() proto.Term {
	if p, now := c.learned.FormerCluster, proto.HistoryOf(c.currentTerm); p != (proto.FormerCluster{}) && now == proto.HistoryOf(p.Term) &&
		now < proto.LastHistory {
		return proto.NextHistory(c.currentTerm, c.random.Uint64())
	}
	return c.currentTerm + 1
}

// markedIfCopy returns the configuration with which a leader begins. The first leader of a copy writes that
// down for all later members, because the addresses in the log still lead to nodes of the original.
func (c *Core) markedIfCopy(first proto.Configuration) proto.Configuration {
	if p := c.learned.FormerCluster; p != (proto.FormerCluster{}) && c.configuration.Index <= p.Last {
		first.CopiedAt = c.log.Last()
	}
	return first
}

// keepFirstName records the cluster name that this node is about to give up, if that is the first. The fingerprint is a
// hash of the name at bootstrap, so Node.Found needs it to recognize its list.
func (c *Core) keepFirstName() {
	if l := &c.learned; l.FirstName == "" && l.LastUse.Cluster != c.settings.Cluster && !c.IsNew() {
		l.FirstName = l.LastUse.Cluster // recordName has it saved
	}
}
