package wal

import "sort"

// spanList holds the spans of one key, sorted by index. It has free slots at both ends, because
// compaction and cleaning work near the front of a long list.
type spanList struct {
	slots    []span
	from, to int // the slots in use
}

func (l *spanList) all() []span { return l.slots[l.from:l.to] }

// search returns the position of the first span that ends at or after an entry.
func (l *spanList) search(index uint64) int {
	all := l.all()
	if n := len(all); n == 0 || all[n-1].last() < index {
		return n
	}
	return sort.Search(len(all), func(i int) bool { return all[i].last() >= index })
}

// remove deletes all()[from:to]. It moves the shorter side.
func (l *spanList) remove(from, to int) {
	all := l.all()
	switch {
	case from == to:
		return
	case from < len(all)-to:
		copy(all[to-from:], all[:from])
		l.from += to - from
	default:
		copy(all[from:], all[to:])
		l.to -= to - from
	}
	if len(l.slots) > 2*(l.to-l.from)+16 {
		l.moveTo(l.newSlots(), 0)
	}
}

// insert adds a span before all()[at]. It moves the shorter side.
func (l *spanList) insert(at int, s span) {
	n := l.to - l.from
	atFront := at < n-at
	if atFront && l.from == 0 || !atFront && l.to == len(l.slots) {
		slots, from := l.slots, 0
		if len(slots) < n+n/8+2 {
			slots = l.newSlots()
		}
		if atFront {
			from = (len(slots) - n) / 2
		}
		l.moveTo(slots, from)
	}
	if atFront {
		l.from--
		copy(l.all(), l.all()[1:at+1])
	} else {
		l.to++
		copy(l.all()[at+1:], l.all()[at:])
	}
	l.all()[at] = s
}

func (l *spanList) newSlots() []span {
	n := l.to - l.from
	return make([]span, n+n/4+4)
}

func (l *spanList) moveTo(slots []span, from int) {
	n := copy(slots[from:], l.all())
	*l = spanList{slots, from, from + n}
}
