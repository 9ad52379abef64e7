package raft

import "slices"

// learned is what a node has found out by itself and must not forget in a restart. It is kept in
// HardState.Learned. Its slices never change.
type learned struct {
	met     []Contact // members of a cluster that this disk knew of before it belonged to one
	invited []Contact // the disks with which the other founders may still begin

	naming     naming
	parting    parting
	divergence divergence

	// acceptedAt is an entry at which a state that differed became the cluster's. The log up to there
	// leads to another state, so no newcomer may get it.
	acceptedAt Index

	askedBy     [16]byte   // the cluster that last asked for this disk while it belonged to none
	askedBefore [][16]byte // other clusters that have, the latest first
	isAlone     bool       // it has founded a cluster of one, whose log has never named another disk

	// keepsSessions says that a snapshot of a durable state machine has had sessions. Without this, its log
	// may start after all snapshots, because there was no session.
	keepsSessions bool
}

func (l *learned) fields(c *codec) {
	c.later()
	c.contacts(&l.met)
	c.contacts(&l.invited)
	l.naming.fields(c)
	l.parting.fields(c)
	l.divergence.fields(c)
	number(c, &l.acceptedAt)
	c.fingerprint(&l.askedBy)
	c.flag(&l.isAlone)
	c.flag(&l.keepsSessions)
	if c.reading || l.askedBefore != nil {
		c.fingerprints(&l.askedBefore)
	}
}

// maxAskedBefore bounds learned.askedBefore.
const maxAskedBefore = 15

// noteAsker records that a cluster has asked for this disk. One that asked earlier may be adding it by now.
func (l *learned) noteAsker(cluster [16]byte) {
	if l.askedBy != [16]byte{} {
		others := slices.DeleteFunc(append([][16]byte{l.askedBy}, l.askedBefore...), func(other [16]byte) bool { return other == cluster })
		l.askedBefore = others[:min(len(others), maxAskedBefore)]
	}
	l.askedBy = cluster
}

// wasAskedByOthersOnly reports whether clusters have asked for this disk, and this one has not.
func (l *learned) wasAskedByOthersOnly(cluster [16]byte) bool {
	return l.askedBy != [16]byte{} && l.askedBy != cluster && !slices.Contains(l.askedBefore, cluster)
}

// marshal returns nil if nothing was learned.
func (l learned) marshal() []byte {
	if data := l.encode(); string(data) != string(learned{}.encode()) {
		return data
	}
	return nil
}

func (l learned) encode() []byte {
	c := appending(nil, "learned")
	l.fields(&c)
	data, err := c.appended()
	if err != nil {
		panic(err) // all of it was checked when it was learned
	}
	return data
}

// unmarshal reads what marshal wrote, and ignores further fields.
func (l *learned) unmarshal(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	c := reading(data, "learned")
	l.fields(&c)
	return c.done()
}
