package faultnet

import (
	"slices"
	"time"
)

// The faults apply to a packet in this order: Hold, Cut and Partition, Drop, Bandwidth, Delay.

// Depart sends a packet on its way. The caller holds the lock.
func (n *Network) Depart(p *Packet, verdict Verdict) {
	l := p.Link
	switch {
	case verdict.Drop:
		p.Owner.Lose(false)
	case verdict.Hold || l.faults.Hold:
		n.held = append(n.held, p)
	case n.IsCut(l):
		p.Owner.Lose(true)
	case l.chance(l.faults.Drop):
		p.Owner.Lose(false)
	default:
		p.delay = verdict.Delay + l.faults.MinDelay
		if l.faults.MaxDelay > l.faults.MinDelay {
			p.delay += time.Duration(l.random.Int64N(int64(l.faults.MaxDelay-l.faults.MinDelay) + 1))
		}
		if l.faults.Bandwidth > 0 {
			p.delay += time.Duration(p.Gauge) * time.Second / time.Duration(l.faults.Bandwidth)
		}
		if p.Size == 0 || l.faults.Bandwidth == 0 {
			n.deliverAfterDelay(p)
			return
		}
		l.pipe = append(l.pipe, p)
		if len(l.pipe) == 1 {
			n.transmitFirst(l)
		}
	}
}

// Duplicates decides whether a message is to be sent twice. The caller holds the lock.
func (l *Link) Duplicates(verdict Verdict) bool {
	return verdict.Duplicate || l.chance(l.faults.Duplicate)
}

// chance draws a random number only if the link has that fault, so that an unset fault does not affect the
// draws of the others.
func (l *Link) chance(probability float64) bool {
	return probability > 0 && l.random.Float64() < probability
}

// transmitFirst gives the first packet in the pipe its turn.
func (n *Network) transmitFirst(l *Link) {
	l.round++
	if len(l.pipe) > 0 {
		l.left = float64(l.pipe[0].Size)
		n.transmit(l)
	}
}

// transmit starts the timer for what is left of the first packet in the pipe.
func (n *Network) transmit(l *Link) {
	l.since = time.Now()
	l.round++
	round := l.round
	time.AfterFunc(time.Duration(l.left/float64(l.faults.Bandwidth)*float64(time.Second)), func() {
		n.Lock()
		defer n.Unlock()
		if l.round != round {
			return
		}
		p := l.pipe[0]
		l.pipe[0] = nil
		l.pipe = l.pipe[1:]
		n.transmitFirst(l)
		n.deliverAfterDelay(p)
	})
}

// Withdraw removes the queued packets of a link whose sender has given up, so that they do not delay later
// ones. The caller holds the lock.
func (n *Network) Withdraw(l *Link, gaveUp func(Owner) bool) {
	if len(l.pipe) == 0 {
		return
	}
	first := l.pipe[0]
	l.pipe = slices.DeleteFunc(l.pipe, func(p *Packet) bool {
		if gaveUp(p.Owner) {
			p.Owner.Lose(false)
			return true
		}
		return false
	})
	if gaveUp(first.Owner) {
		n.transmitFirst(l)
	}
}

// deliverAfterDelay lets a packet arrive after its delay, unless the link is cut by then.
func (n *Network) deliverAfterDelay(p *Packet) {
	if p.delay <= 0 {
		n.arrive(p)
		return
	}
	time.AfterFunc(p.delay, func() {
		n.Lock()
		defer n.Unlock()
		n.arrive(p)
	})
}

func (n *Network) arrive(p *Packet) {
	if n.IsCut(p.Link) {
		p.Owner.Lose(true)
		return
	}
	p.Owner.Arrive()
}

// Held returns the messages that are held back between two nodes, empty for all, oldest first.
func (n *Network) Held(from, to string) (messages []any) {
	n.Lock()
	defer n.Unlock()
	for _, p := range n.held {
		if (endpoints{from, to}).includes(p.Link.endpoints) {
			messages = append(messages, p.Message)
		}
	}
	return messages
}

// DeliverNext delivers the oldest message that is held back, even over a link
// that is cut. It returns false if there is none.
func (n *Network) DeliverNext(from, to string) bool {
	return n.endNext(from, to, func(p *Packet) { p.Owner.Arrive() })
}

// DropNext loses the oldest message that is held back. It returns false if
// there is none.
func (n *Network) DropNext(from, to string) bool {
	return n.endNext(from, to, func(p *Packet) { p.Owner.Lose(false) })
}

func (n *Network) endNext(from, to string, end func(*Packet)) bool {
	n.Lock()
	defer n.Unlock()
	p := n.dequeueHeld(from, to)
	if p != nil {
		end(p)
	}
	return p != nil
}

// Release undoes Hold and delivers, in order and at once, what was held back.
func (n *Network) Release(from, to string) {
	n.Lock()
	defer n.Unlock()
	n.set("hold", from, to, func(f *Faults) { f.Hold = false })
	n.deliverHeld(from, to)
}

func (n *Network) dequeueHeld(from, to string) *Packet {
	for i, p := range n.held {
		if (endpoints{from, to}).includes(p.Link.endpoints) {
			n.held = slices.Delete(n.held, i, i+1)
			return p
		}
	}
	return nil
}

// deliverHeld delivers the packets that are held now, but none that those deliveries cause.
func (n *Network) deliverHeld(from, to string) {
	for range len(n.held) {
		p := n.dequeueHeld(from, to)
		if p == nil {
			return
		}
		p.Owner.Arrive()
	}
}
