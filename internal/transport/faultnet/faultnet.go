// Package faultnet simulates an unreliable network. It loses, delays, duplicates and holds back messages,
// link by link, and splits into partitions. A link is one direction between two nodes. Users send [Packet]
// values over a [Network], and give them their meaning.
//
// A network starts no goroutine except through timers, and uses the clock of package time.
package faultnet

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Network has the links and their faults. Its lock guards them and all packets, and users may guard more
// with it. The methods of an [Owner] run under the lock, and must not block.
type Network struct {
	sync.Mutex
	seed     uint64
	links    map[endpoints]*Link
	settings []setting  // what links are set to, oldest first
	groups   [][]string // the partition; nil: none
	held     []*Packet  // on all links, oldest first
}

// Verdict is a decision about one packet that comes before the faults of its link.
type Verdict struct {
	Drop      bool
	Hold      bool
	Duplicate bool
	Delay     time.Duration // added to the delay of the link
}

// endpoints names one direction between two nodes. In a setting, an empty name matches every node.
type endpoints struct{ from, to string }

func (e endpoints) includes(other endpoints) bool {
	return (e.from == "" || e.from == other.from) && (e.to == "" || e.to == other.to)
}

// setting is one fault of the links that it names. Only the last setting of
// a kind under a name is kept, so their number is bounded.
type setting struct {
	kind      string
	endpoints endpoints
	apply     func(*Faults)
}

// Faults is what is wrong with a link. The zero value is a perfect link.
type Faults struct {
	Cut, Hold          bool
	Drop, Duplicate    float64 // probabilities
	MinDelay, MaxDelay time.Duration
	Bandwidth          int // bytes of packets per second; 0: unlimited
}

// Link is one direction between two nodes.
type Link struct {
	endpoints endpoints
	faults    Faults
	random    *rand.Rand // one per link, so that its faults do not depend on other traffic

	// Packets with a size queue in pipe while the bandwidth is limited. The first one is being
	// transmitted, and left bytes of it remained at the time since.
	pipe  []*Packet
	left  float64
	since time.Time
	round uint64 // counts the starts of the timer, to detect stale firings
}

func (l *Link) String() string {
	return fmt.Sprintf("the link from %s to %s", l.endpoints.from, l.endpoints.to)
}

// Packet is a message on its way.
type Packet struct {
	Link    *Link
	Message any
	Size    int // 0: it takes no bandwidth, and overtakes packets with a size
	Owner   Owner

	// Gauge is the size of a packet that measures its link. It overtakes like one without a size, and takes as long as
	// that many bytes would on an idle link.
	Gauge int

	delay time.Duration
}

// Owner is notified of the fate of its packet.
type Owner interface {
	Arrive()
	Lose(cut bool) // cut: the link was cut
}

// Seed resets the random sources of all links. The default seed is 0.
func (n *Network) Seed(seed uint64) {
	n.Lock()
	defer n.Unlock()
	n.seed = seed
	for _, l := range n.links {
		l.random = n.newRandom(l.endpoints)
	}
}

func (n *Network) newRandom(link endpoints) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(link.from + " " + link.to)) // neither contains a space
	return rand.New(rand.NewPCG(n.seed, h.Sum64()))
}

// Set changes one kind of fault on the links between two nodes, including links not used yet. An empty
// name matches every node.
func (n *Network) Set(kind, from, to string, apply func(*Faults)) {
	n.Lock()
	defer n.Unlock()
	n.set(kind, from, to, apply)
}

func (n *Network) set(kind, from, to string, apply func(*Faults)) {
	between := endpoints{from, to}
	n.settings = slices.DeleteFunc(n.settings, func(s setting) bool { return s.kind == kind && s.endpoints == between })
	n.settings = append(n.settings, setting{kind, between, apply})
	for _, l := range n.links {
		if between.includes(l.endpoints) {
			faults := l.faults
			apply(&faults)
			n.setFaults(l, faults)
		}
	}
}

// Link returns the link between two nodes. The caller holds the lock.
func (n *Network) Link(from, to string) *Link {
	between := endpoints{from, to}
	l := n.links[between]
	if l == nil {
		l = &Link{endpoints: between, random: n.newRandom(between)}
		for _, s := range n.settings {
			if s.endpoints.includes(between) {
				s.apply(&l.faults)
			}
		}
		if n.links == nil {
			n.links = map[endpoints]*Link{}
		}
		n.links[between] = l
	}
	return l
}

// setFaults replaces the faults of a link. Queued packets continue at the new bandwidth, so that a healed
// network is fast at once.
func (n *Network) setFaults(l *Link, faults Faults) {
	old := l.faults.Bandwidth
	l.faults = faults
	if old == faults.Bandwidth || len(l.pipe) == 0 {
		return
	}
	l.left = max(0, l.left-time.Since(l.since).Seconds()*float64(old))
	if faults.Bandwidth > 0 {
		n.transmit(l)
		return
	}
	l.round++
	pipe := l.pipe
	l.pipe = nil
	for _, p := range pipe {
		n.deliverAfterDelay(p)
	}
}

// Partition cuts all links between nodes that have no group in common. The nodes in no group form one more
// group. It replaces any earlier partition, and without groups it ends it.
func (n *Network) Partition(groups ...[]string) {
	n.Lock()
	defer n.Unlock()
	n.groups = groups
}

// IsCut reports whether a link loses everything. The caller holds the lock.
func (n *Network) IsCut(l *Link) bool {
	return l.faults.Cut || n.groups != nil && l.endpoints.from != l.endpoints.to && !n.together(l.endpoints.from, l.endpoints.to)
}

// together reports whether the partition leaves two nodes connected.
func (n *Network) together(a, b string) bool {
	var anyA, anyB bool
	for _, group := range n.groups {
		hasA, hasB := slices.Contains(group, a), slices.Contains(group, b)
		if hasA && hasB {
			return true
		}
		anyA, anyB = anyA || hasA, anyB || hasB
	}
	return !anyA && !anyB
}

// Heal ends all faults and the partition, and delivers what is held back. What is delayed keeps its
// delay.
func (n *Network) Heal() {
	n.Lock()
	defer n.Unlock()
	n.groups, n.settings = nil, nil
	for _, l := range n.links {
		n.setFaults(l, Faults{})
	}
	n.deliverHeld("", "")
}
