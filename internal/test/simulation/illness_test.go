package simulation

import (
	"time"

	"github.com/raft/raft/internal/sim"
)

// illness is a fault of one machine that lasts until its [ward] ends.
type illness struct {
	name string
	// isOfDisk marks what nothing shows while nothing is written.
	isOfDisk bool
	// isOfStreams marks what nothing shows while the member follows, because probes use the other connection.
	isOfStreams bool
	// isThin marks a link that carries probes, and is clogged once it has to carry the entries of other groups.
	isThin bool
	// spreads marks what an operator may roll out to all machines, such as a certificate or an MTU.
	spreads bool
	begin   func(w *ward, machine int)
}

func (ill illness) needsLoad() bool { return ill.isOfDisk || ill.isOfStreams }

var illnesses = []illness{
	{name: "members that cannot send", begin: onLinks(func(w *ward, own, peer int) { w.network.Cut(own, peer) })},
	{name: "members that cannot receive", begin: onLinks(func(w *ward, own, peer int) { w.network.Cut(peer, own) })},
	{name: "members that cannot dial", spreads: true, begin: impairs(sim.Handicap{RefusesDials: true}, sim.Handicap{})},
	{name: "members that refuse dials", spreads: true, begin: impairs(sim.Handicap{}, sim.Handicap{RefusesDials: true})},
	{name: "members that send nothing large", spreads: true, begin: impairs(sim.Handicap{MaxBytes: wardBytes}, sim.Handicap{})},
	{name: "members that receive nothing large", spreads: true, begin: impairs(sim.Handicap{}, sim.Handicap{MaxBytes: wardBytes})},
	{name: "members with little bandwidth", isThin: true, begin: impairs(sim.Handicap{CallRate: 4 << 10, StreamRate: 1 << 10}, sim.Handicap{})},
	{name: "members with little bandwidth for entries", isOfStreams: true, begin: impairs(sim.Handicap{StreamRate: 1 << 10}, sim.Handicap{})},
	{name: "members that are distant", begin: (*ward).moveAway},
	{name: "members that flap", begin: (*ward).flap},
	{name: "members that pause", begin: (*ward).pause},
	{name: "members that apply slowly", begin: (*ward).slowDownApply},
	{name: "members with a slow disk", isOfDisk: true, begin: (*ward).slowDownDisk},
	{name: "members with a hung disk", isOfDisk: true, begin: (*ward).hangDisk},
	{name: "members with a full disk", begin: (*ward).fillDisk},
}

// onLinks harms the links of a machine to all peers, or to one.
func onLinks(harm func(w *ward, own, peer int)) func(*ward, int) {
	return func(w *ward, machine int) {
		peers := w.random.Perm(len(w.groups[0].nodes))
		isPartial := w.random.IntN(3) == 0
		for _, peer := range peers {
			if peer == machine || !w.isMember(peer) {
				continue
			}
			harm(w, machine, peer)
			if isPartial {
				return
			}
		}
	}
}

func impairs(out, in sim.Handicap) func(*ward, int) {
	return onLinks(func(w *ward, own, peer int) {
		if out != (sim.Handicap{}) {
			w.network.Impair(own, peer, out)
		} else {
			w.network.Impair(peer, own, in)
		}
	})
}

func (w *ward) moveAway(machine int) {
	delay := sim.Quality{Delay: pick(w.random, 130*time.Millisecond, 200*time.Millisecond, 700*time.Millisecond)}
	onLinks(func(w *ward, own, peer int) {
		w.network.Worsen(own, peer, delay)
		w.network.Worsen(peer, own, delay)
	})(w, machine)
}

// alternate begins and ends a fault again and again.
func (w *ward) alternate(begin func() (end func())) {
	w.alternates = true
	longest := pick(w.random, electionTimeout/2, 2*electionTimeout, 6*electionTimeout)
	draw := func() time.Duration { return time.Duration(w.random.Int64N(int64(longest))) }
	var turn func()
	turn = func() {
		if !w.isIll {
			return
		}
		end := begin()
		w.world.After(draw(), func() {
			if w.isIll {
				end()
				w.world.After(draw(), turn)
			}
		})
	}
	turn()
}

func (w *ward) flap(machine int) {
	w.alternate(func() func() { return w.isolate(machine) })
}

func (w *ward) isolate(machine int) (end func()) {
	var mends []func()
	for peer := range w.groups[0].nodes {
		mends = append(mends, w.network.Cut(machine, peer), w.network.Cut(peer, machine))
	}
	return func() {
		for _, mend := range mends {
			mend()
		}
	}
}

func (w *ward) pause(machine int) {
	freeze := func(isFrozen bool) { w.eachOn(machine, func(n *node) { n.freeze(isFrozen) }) }
	w.alternate(func() func() {
		freeze(true)
		return func() { freeze(false) }
	})
}

func (w *ward) slowDownApply(machine int) {
	by := pick(w.random, 0.3, 1, 3)
	w.eachOn(machine, func(n *node) { n.slowApply = by })
}

func (w *ward) slowDownDisk(machine int) {
	by := pick(w.random, 0.3, 1, 2)
	w.eachOn(machine, func(n *node) {
		n.slowDisk = by
		if n.host != nil {
			n.host.slowDisk = by
		}
	})
}

func (w *ward) hangDisk(machine int) {
	w.eachOn(machine, func(n *node) {
		if n.host != nil {
			n.host.hung = true
		} else {
			n.hang(true)
		}
	})
}

// fillDisk also takes the space that the machine frees.
func (w *ward) fillDisk(machine int) {
	if !w.isIll {
		return
	}
	w.eachOn(machine, func(n *node) {
		if n.settings.volumeBytes > 0 {
			n.fillDisk(0)
			w.filled[n] = true
		}
	})
	w.world.After(electionTimeout, func() { w.fillDisk(machine) })
}
