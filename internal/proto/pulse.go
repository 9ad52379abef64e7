package raft

import (
	"cmp"
	"slices"
	"time"

	"github.com/raft/raft/internal/wire"
)

// Pulses (host heartbeats) are what hosts exchange in place of the heartbeats of idle groups. Package pulse has the rules.

// Pulse is the payload of a ForwardPulse. It speaks for the leaders on its sender.
type Pulse struct {
	Link    uint64 // 0 asks for a new one
	Number  uint64 // counts the pulses of the link, from 1
	Address string // where the sender listens
	Unasked uint64 // how many of its replicas may not have contacted the receiver since the link began
	Notices []SleepNotice
	Cluster string
	Groups  []GroupID // some of the sender's groups that have the receiver as a member; each link lists all once
}

// PulseAnswer speaks for the followers on the receiver of a pulse.
type PulseAnswer struct {
	Link       uint64 // 0: the link has ended, or the host takes none
	IsDraining bool
	Window     uint64 // how many of the sender's sleepers may contact the receiver at a time
	HasMore    bool   // notices are left
	Notices    []SleepNotice
	IsOneWay   bool // the receiver sends no pulses back, because none of its groups has the sender

	Timeout uint64 // the receiver's election timeout in nanoseconds, after which it ends a silent link; 0: not stated
}

// SleepNotice is what a replica tells one peer about its sleep. It replaces the earlier ones of its group.
type SleepNotice struct {
	Group  GroupID
	Term   Term
	Offer  uint64 // counts the leader's offers
	Sleeps bool   // the leader offers, or the follower agrees; otherwise the sender is awake

	// Only in an offer.
	Last                                   Index
	LeaderIncarnation, FollowerIncarnation uint64
}

// MaxNotices bounds the notices in one message, so that it is small enough for the connection of urgent requests.
const MaxNotices = 512

func (c *codec) notices(all *[]SleepNotice) {
	const fields = 7
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendArrayLen(c.dst, len(*all))
		for _, n := range *all {
			c.dst = wire.AppendArrayLen(c.dst, fields)
			for _, v := range [fields]uint64{uint64(n.Group), uint64(n.Term), n.Offer, BoolToUint(n.Sleeps), uint64(n.Last), n.LeaderIncarnation, n.FollowerIncarnation} {
				c.dst = wire.AppendUint(c.dst, v)
			}
		}
		return
	}
	r := &c.r
	count := r.ArrayLen()
	if count > MaxNotices {
		r.Fail("too many notices")
	}
	for ; count > 0 && r.Err() == nil; count-- {
		length := r.ArrayLen()
		if length < fields {
			r.Fail("a notice lacks fields")
			return
		}
		*all = append(*all, SleepNotice{GroupID(r.Uint()), Term(r.Uint()), r.Uint(), r.Uint() > 0, Index(r.Uint()), r.Uint(), r.Uint()})
		r.Skip(length - fields)
	}
}

func (p *Pulse) fields(c *codec) {
	number(c, &p.Link)
	number(c, &p.Number)
	c.address(&p.Address)
	number(c, &p.Unasked)
	c.notices(&p.Notices)
	c.optionalFields()
	c.address(&p.Cluster)
	if c.reading || len(p.Groups) > 0 {
		c.groups(&p.Groups)
	}
}

// MaxListedGroups bounds Pulse.Groups, for the same reason as MaxNotices.
const MaxListedGroups = 1024

func (c *codec) groups(all *[]GroupID) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendArrayLen(c.dst, len(*all))
		for _, group := range *all {
			c.dst = wire.AppendUint(c.dst, uint64(group))
		}
		return
	}
	count := c.r.ArrayLen()
	if count > MaxListedGroups {
		c.r.Fail("too many groups")
	}
	for *all = nil; count > 0 && c.r.Err() == nil; count-- {
		*all = append(*all, GroupID(c.r.Uint()))
	}
}

// Marshal returns the payload of the request.
func (p Pulse) Marshal() []byte {
	c := newEncoder(nil, "host heartbeat")
	p.fields(&c)
	data, err := c.finishEncoding()
	if err != nil {
		panic(err) // the address and the name were checked with the Config
	}
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (p *Pulse) Unmarshal(data []byte) error {
	c := newDecoder(data, "host heartbeat")
	p.fields(&c)
	return c.finishDecoding()
}

func (a *PulseAnswer) fields(c *codec) {
	number(c, &a.Link)
	c.flag(&a.IsDraining)
	number(c, &a.Window)
	c.flag(&a.HasMore)
	c.notices(&a.Notices)
	c.optionalFields()
	c.flag(&a.IsOneWay)
	number(c, &a.Timeout)
}

// Marshal returns the payload of the response.
func (a PulseAnswer) Marshal() []byte {
	c := newEncoder(nil, "answer to a host heartbeat")
	a.fields(&c)
	data, _ := c.finishEncoding() // it has only numbers
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (a *PulseAnswer) Unmarshal(data []byte) error {
	c := newDecoder(data, "answer to a host heartbeat")
	a.fields(&c)
	return c.finishDecoding()
}

// RoutedNotice is a notice with the link on which it leaves or has arrived.
type RoutedNotice struct {
	Peer       NodeID
	Link       uint64
	IsOfLeader bool
	SleepNotice
}

// Link is an unbroken series of pulses from one host to another.
type Link struct {
	Peer    NodeID
	ID      uint64        // 0: there is none at present
	HeardAt time.Duration // when the last pulse or answer arrived

	// Only at the end that sends the pulses.
	EndedHeardAt time.Duration // the HeardAt of the last link that has ended
	IsAbsent     bool          // the peer does not answer
	IsDraining   bool
	IsOneWay     bool
}

// Links is what a host knows about its links at one moment. Its slices never change.
type Links struct {
	Out    []Link        // sorted by peer
	In     []Link        // sorted by ID
	Period time.Duration // between two pulses, at most
}

// To returns the link on which this host's leaders reach a peer. It is zero if the peer gets no pulses.
func (l *Links) To(peer NodeID) Link {
	if i, ok := slices.BinarySearchFunc(l.Out, peer, func(k Link, peer NodeID) int { return cmp.Compare(k.Peer, peer) }); ok {
		return l.Out[i]
	}
	return Link{}
}

// From returns a link on which pulses arrive. It is zero once that has ended.
func (l *Links) From(id uint64) Link {
	if i, ok := slices.BinarySearchFunc(l.In, id, func(k Link, id uint64) int { return cmp.Compare(k.ID, id) }); ok {
		return l.In[i]
	}
	return Link{}
}
