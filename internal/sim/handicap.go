package sim

import "time"

// Handicap is a lasting defect of a link that lets some messages pass. The zero value is none.
type Handicap struct {
	RefusesDials bool // it carries only the answers to calls from the other end
	MaxBytes     int  // it loses larger messages; 0: no limit
	CallRate     int  // bytes per second for calls and their answers; 0: no limit
	StreamRate   int  // likewise for streams and bulk calls, which have their own connection
}

// maxQueue is how long a message may wait for a slow link. Later ones are lost.
const maxQueue = 5 * time.Second

// Impair gives a link a handicap, until the network is healed.
func (n *Network) Impair(from, to int, h Handicap) { n.links[from][to].handicap = h }

// RefusesDials reports whether no call and no stream can begin on a link.
func (n *Network) RefusesDials(from, to int) bool { return n.links[from][to].handicap.RefusesDials }

// transmit returns how long the handicap of a link delays a message, and whether that passes at all.
func (n *Network) transmit(from, to int, message any, isOfStream bool) (delay time.Duration, passes bool) {
	l := n.links[from][to]
	if l.handicap == (Handicap{}) {
		return 0, true
	}
	size, rate, freeAt := n.SizeOf(message), l.handicap.CallRate, &l.callsFreeAt
	if isOfStream || n.IsBulk(message) {
		rate, freeAt = l.handicap.StreamRate, &l.streamsFreeAt
	}
	if l.handicap.MaxBytes > 0 && size > l.handicap.MaxBytes || *freeAt > n.world.now+maxQueue {
		n.world.Count("messages lost to a handicap")
		return 0, false
	}
	if rate == 0 {
		return 0, true
	}
	*freeAt = max(*freeAt, n.world.now) + time.Duration(size)*time.Second/time.Duration(rate)
	return *freeAt - n.world.now, true
}
