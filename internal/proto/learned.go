package raft

import (
	"bytes"
	"math"
	"slices"
)

// Learned is what a node has found out by itself and must not forget in a restart. It is kept in
// HardState.Learned. Its slices never change.
type Learned struct {
	KnownMembers []Contact // members of a cluster that this incarnation knew of before it got entries from one

	LastUse       NameAndAddress
	FormerCluster FormerCluster
	Divergence    Divergence

	// AcceptedAt is an entry at which a state that differed became the cluster's. The log up to there
	// leads to another state, so no newcomer may get it.
	AcceptedAt Index

	AskedBy     [16]byte   // the cluster that last asked for this incarnation while it belonged to none
	askedBefore [][16]byte // other clusters that have, the latest first
	IsAlone     bool       // it has bootstrapped a cluster of one, whose log has never named another incarnation

	// KeepsSessions says that a snapshot or checkpoint of a durable state machine has had sessions. Without this, its log
	// may start after all of them, because there was no session.
	KeepsSessions bool

	// Of a node that waits, see [InitialMember].
	Consent Consent
	IsBound bool

	// FirstName is the first cluster name that this node has given up; empty: none. The fingerprint may rest on it.
	FirstName string

	// DismissedAt is an entry at which a leader has said that this node is no member; 0: none has since it was last added.
	DismissedAt Index

	// Inviter is the last leader that has dealt with a replica which runs only because a leader has asked for it. It is
	// empty once the replica knows that it is a member.
	Inviter        NodeID
	InviterAddress string

	Retention Retention

	HasSyncedCommands bool // a durable state machine has made a command durable, so its index is never 0 again

	// SplitAt is an entry at which the states differed and no majority agreed; 0 once one has.
	SplitAt Index

	// RecoveredFrom is the fingerprint of the snapshots that were missing at the last recovery. They may still be brought back.
	RecoveredFrom [16]byte

	Quiet uint64 // for how many nanoseconds it has promised a leader with a lease to refuse votes; a restart may shorten the setting

	IsWitness bool // this incarnation is; see [witnessMark]
}

func (l *Learned) fields(c *codec) {
	c.optionalFields()
	c.contacts(&l.KnownMembers)
	c.contacts(new([]Contact)) // unused; data of version 0.4.0 has invitations here
	l.LastUse.fields(c)
	l.FormerCluster.fields(c)
	l.Divergence.fields(c)
	number(c, &l.AcceptedAt)
	c.fingerprint(&l.AskedBy)
	c.flag(&l.IsAlone)
	c.flag(&l.KeepsSessions)
	hasIdle := c.reading || l.Retention.Idle.Last > 0 || l.Retention.IsInherited
	hasAll := hasIdle || l.HasSyncedCommands || l.SplitAt > 0 || l.RecoveredFrom != [16]byte{} || l.Quiet > 0
	hasRetention := hasAll || l.Retention.From > 0 || l.Retention.KnownUpTo > 0
	hasRemoval := hasRetention || l.DismissedAt > 0 || l.Inviter != ""
	hasName := hasRemoval || l.FirstName != ""
	hasConsent := hasName || l.Consent != Consent{}
	if hasConsent || l.askedBefore != nil {
		c.fingerprints(&l.askedBefore)
	}
	if hasConsent {
		l.Consent.fields(c)
		c.flag(&l.IsBound)
	}
	if hasName {
		c.text(&l.FirstName, math.MaxInt)
	}
	if hasRemoval {
		number(c, &l.DismissedAt)
		c.node(&l.Inviter)
		c.address(&l.InviterAddress)
	}
	if hasRetention {
		l.Retention.fields(c)
	}
	if hasAll {
		c.flag(&l.HasSyncedCommands)
		number(c, &l.SplitAt)
		c.fingerprint(&l.RecoveredFrom)
		number(c, &l.Quiet)
	}
	if hasIdle {
		l.Retention.Idle.fields(c)
		c.flag(&l.Retention.IsInherited)
	}
}

// maxAskedBefore bounds Learned.askedBefore.
const maxAskedBefore = 15

// NoteAsker records that a cluster has asked for this incarnation. One that asked earlier may be adding it by now.
func (l *Learned) NoteAsker(cluster [16]byte) {
	if l.AskedBy != [16]byte{} {
		others := slices.DeleteFunc(append([][16]byte{l.AskedBy}, l.askedBefore...), func(other [16]byte) bool { return other == cluster })
		l.askedBefore = others[:min(len(others), maxAskedBefore)]
	}
	l.AskedBy = cluster
}

// WasAskedByOthersOnly reports whether clusters have asked for this incarnation, and this one has not.
func (l *Learned) WasAskedByOthersOnly(cluster [16]byte) bool {
	return l.AskedBy != [16]byte{} && l.AskedBy != cluster && !slices.Contains(l.askedBefore, cluster)
}

var nothingLearned = string(Learned{}.encode())

// Marshal returns nil if nothing was learned.
func (l Learned) Marshal() []byte {
	switch data := l.encode(); {
	case l.IsWitness:
		return append([]byte(witnessMark), data...)
	case string(data) != nothingLearned:
		return data
	default:
		return nil
	}
}

func (l Learned) encode() []byte {
	c := newEncoder(make([]byte, 0, 96), "learned")
	l.fields(&c)
	data, err := c.finishEncoding()
	if err != nil {
		panic(err) // all of it was checked when it was learned
	}
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (l *Learned) Unmarshal(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	data, l.IsWitness = bytes.CutPrefix(data, []byte(witnessMark))
	c := newDecoder(data, "learned")
	l.fields(&c)
	return c.finishDecoding()
}
