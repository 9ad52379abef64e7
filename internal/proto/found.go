package raft

import (
	"fmt"
	"math"
	"slices"
)

// The payloads of the calls by which waiting nodes agree to bootstrap a cluster. docs/internals/identity.md has the rules.

// Consent is what a waiting node has agreed to. It is comparable, and zero if there is none.
type Consent struct {
	Fingerprint [16]byte
	Members     string // an encoded [Configuration] that names the incarnation of each member that takes part
	Attempt     uint64 // drawn by the first member; it becomes the Founding number
}

func (k *Consent) fields(c *codec) {
	members := []byte(k.Members)
	c.fingerprint(&k.Fingerprint)
	c.bytes(&members)
	number(c, &k.Attempt)
	k.Members = string(members)
}

// Configuration returns the first configuration of the cluster.
func (k Consent) Configuration() (Configuration, error) {
	if len(k.Members) > MaxConfigurationBytes {
		return Configuration{}, fmt.Errorf("%w: the initial members take %d bytes", ErrInvalidMessage, len(k.Members))
	}
	first, err := DecodeConfiguration(1, []byte(k.Members))
	first.Founding = k.Attempt
	return first, err
}

// Founders returns the members of a first configuration that take part in its bootstrap. The first of them decides it.
func Founders(first Configuration) []Member {
	return slices.DeleteFunc(slices.Clone(first.Members), func(m Member) bool { return first.Incarnation(m.ID) == AwaitedIncarnation })
}

// Decider returns the member that decides the attempt, and its incarnation. The ID is empty if there is no readable attempt.
func (k Consent) Decider() (Member, uint64) {
	first, err := k.Configuration()
	founders := Founders(first)
	if err != nil || len(founders) == 0 {
		return Member{}, 0
	}
	return founders[0], first.Origins[founders[0].ID].Incarnation
}

// Covers reports whether k is for the same cluster as other, and needs the consent of each member that other needed.
func (k Consent) Covers(other Consent) bool {
	own, _ := k.Configuration()
	theirs, _ := other.Configuration()
	return k.Fingerprint == other.Fingerprint &&
		!slices.ContainsFunc(Founders(theirs), func(m Member) bool { return own.Incarnation(m.ID) == AwaitedIncarnation })
}

// FoundStep says what a [FoundCall] asks for. The numbers are part of the protocol.
type FoundStep uint8

// The steps.
const (
	FoundAsk     FoundStep = 1 // changes nothing
	FoundConsent FoundStep = 2
	FoundRevoke  FoundStep = 3 // at the first member of an attempt
	FoundCommit  FoundStep = 4
)

// FoundCall is the payload of a ForwardFound.
type FoundCall struct {
	Step     FoundStep
	Consent  Consent
	Replaces uint64 // with FoundConsent: an attempt that its first member will not commit
	Binds    bool   // it may have been committed before that member lost its disk, see InitialMember.IsBound
}

func (f *FoundCall) fields(c *codec) {
	number(c, &f.Step)
	f.Consent.fields(c)
	number(c, &f.Replaces)
	c.flag(&f.Binds)
}

// Marshal returns the payload.
func (f FoundCall) Marshal() []byte {
	c := newEncoder(nil, "foundCall")
	f.fields(&c)
	data, _ := c.finishEncoding() // no field has a limit
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (f *FoundCall) Unmarshal(data []byte) error {
	c := newDecoder(data, "foundCall")
	f.fields(&c)
	return c.finishDecoding()
}

// InitialMember is the durable state of a node, as far as bootstrap goes. It is the answer to every [FoundCall].
type InitialMember struct {
	Incarnation uint64
	Consent     Consent
	IsBound     bool      // a cluster of that list may exist, so the node consents to no list that does not cover it
	Cluster     ClusterID // zero while the node waits

	FirstName string // see [Learned]
	IsWitness bool
}

func (f *InitialMember) fields(c *codec) {
	number(c, &f.Incarnation)
	f.Consent.fields(c)
	c.flag(&f.IsBound)
	c.fingerprint(&f.Cluster.Fingerprint)
	number(c, &f.Cluster.Founding)
	c.optionalFields()
	c.text(&f.FirstName, math.MaxInt)
	c.flag(&f.IsWitness)
}

// Marshal returns the payload of the answer.
func (f InitialMember) Marshal() []byte {
	c := newEncoder(nil, "initial member")
	f.fields(&c)
	data, _ := c.finishEncoding() // no field has a limit
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (f *InitialMember) Unmarshal(data []byte) error {
	c := newDecoder(data, "initial member")
	f.fields(&c)
	return c.finishDecoding()
}
