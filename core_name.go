package raft

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// A copy of a directory has the fingerprint and the disk of a member. Only the way it is started tells
// the two apart. A member changes the name of its cluster or its own address, and a copy changes both.
// The copy then gets another fingerprint, which all copies under that name share.

func (s *coreSettings) naming() naming { return naming{s.cluster, s.address} }

func (c *core) naming() naming { return c.settings.naming() }

// identify returns the fingerprint with which a node that starts must continue, and what it has to
// record with it.
func (c *core) identify(peers map[NodeID]string) ([16]byte, learned) {
	fingerprint, next := c.settings.fingerprint, c.learned
	if fingerprint == [16]byte{} || next.naming == c.naming() {
		return fingerprint, next
	}
	if p := next.parting; p.fingerprint != [16]byte{} && p.term == c.currentTerm && p.last == c.log.last() {
		fingerprint, next.naming = p.fingerprint, p.naming
	}
	next.parting = parting{}
	if !c.isCopy(fingerprint, next.naming, peers) {
		return fingerprint, next
	}
	next.parting, next.naming = parting{next.naming, fingerprint, c.currentTerm, c.log.last()}, c.naming()
	sum := sha256.Sum256(append(fingerprint[:], c.settings.cluster...))
	return [16]byte(sum[:16]), next
}

// isCopy reports whether a disk is started as a copy. If its last name is unknown, it is one if it may
// be, and finds a majority away from the addresses in the log. Fewer copies elect no leader, and the
// original refuses them by their name.
func (c *core) isCopy(fingerprint [16]byte, last naming, peers map[NodeID]string) bool {
	if last.isKnown() {
		return c.naming().isCopyOf(last)
	}
	isElsewhere := func(id NodeID) uint64 {
		m, _ := c.configuration.member(id)
		return boolToUint(id == c.settings.id || peers[id] != "" && peers[id] != m.Address)
	}
	namesOthers := slices.ContainsFunc(c.configuration.members, func(m Member) bool { return m.ID != c.settings.id && isElsewhere(m.ID) == 1 })
	return namesOthers && c.mayBeCopy(fingerprint) && c.configuration.reached(isElsewhere) == 1
}

// mayBeCopy reports whether a disk whose last name is unknown has moved, and has a name that the
// fingerprint does not confirm. The fingerprint can confirm it while a configuration still shows the founders.
func (c *core) mayBeCopy(fingerprint [16]byte) bool {
	own, isMember := c.configuration.member(c.settings.id)
	if c.settings.cluster == "" || !isMember || own.Address == c.settings.address {
		return false
	}
	return !slices.ContainsFunc(append(slices.Clip(c.earlier), c.configuration), func(one configuration) bool {
		founders := map[NodeID]string{}
		for _, m := range one.members {
			if one.origins[m.ID].added == 0 {
				founders[m.ID] = m.Address
			}
		}
		return bootstrap(c.settings.id, c.settings.cluster, founders, 0).HardState.Fingerprint == fingerprint
	})
}

// recordName records how a node was started. A node that may be a copy waits until it has a leader.
// The first record of a new disk, or of a cluster without a name, is written with the next term.
func (c *core) recordName() {
	isKnown := c.learned.naming.isKnown()
	if c.learned.naming == c.naming() || !isKnown && c.leader == "" && c.mayBeCopy(c.settings.fingerprint) {
		return
	}
	c.learned.naming = c.naming()
	if isKnown || c.settings.cluster != "" && c.currentTerm > foundingTerm {
		c.noteChange()
	}
}

// nextTerm returns the term to campaign in. The first candidate of a copy begins a history, because another
// member may have been copied later, with entries of the original's next terms.
func (c *core) nextTerm() Term {
	if p, now := c.learned.parting, historyOf(c.currentTerm); p != (parting{}) && now == historyOf(p.term) && now < lastHistory {
		return nextHistory(c.currentTerm, c.chance.Uint64())
	}
	return c.currentTerm + 1
}

// markedIfCopy returns the configuration with which a leader begins. The first leader of a copy writes that
// down for all later members, because the addresses in the log still lead to nodes of the original.
func (c *core) markedIfCopy(first configuration) configuration {
	if p := c.learned.parting; p != (parting{}) && c.configuration.index <= p.last {
		first.copiedAt = c.log.last()
	}
	return first
}

// claimedName returns the name that a candidate states. It is empty unless the node may be a copy.
func (c *core) claimedName() string {
	if c.learned.naming.isKnown() || !c.mayBeCopy(c.settings.fingerprint) {
		return ""
	}
	return c.settings.cluster
}

// checkName returns an error for a candidate that may be a copy, and has another name than this node.
func (c *core) checkName(request peerRequest) error {
	if r, ok := request.(*VoteRequest); ok && r.Cluster != "" && r.Cluster != c.settings.cluster {
		return fmt.Errorf("%w: %s has moved and is configured for cluster %q, and %s belongs to cluster %q: it is taken for a copy", ErrWrongCluster, r.From, r.Cluster, c.settings.id, c.settings.cluster)
	}
	return nil
}
