package driver

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A follower whose disk is full of state takes no entries, not even those that delete that state. A snapshot may fit all the
// same. So a leader offers one from time to time, although its log would do.

// shortcut is that offer. The zero value is for a follower that is not full.
type shortcut struct {
	to      proto.Index   // the follower gets a snapshot until it has this entry; 0: it gets entries
	offered proto.Index   // the last snapshot that it was offered
	at      time.Duration // when that was, or when it became full
	tries   int
}

// maxShortcutDoublings bounds the pause between two snapshots that are made only for an offer.
const maxShortcutDoublings = 4

// advanceShortcut begins and ends offers. A snapshot that exists anyway is offered sooner.
func (d *Driver) advanceShortcut(now time.Duration, p *follower) {
	c, s, t := d.core, &p.shortcut, p.Transfer()
	switch {
	case !p.isFull && (t == nil || t.Next() == 0):
		*s = shortcut{}
		return
	case s.at == 0:
		s.at = now
		return
	case s.to > 0 && (p.Match() >= s.to || t != nil && t.Next() == 0 && d.isStuck(now, p) || t == nil && now >= s.at+d.stallTime()):
		s.to, s.at = 0, now
		return
	case s.to > 0 || p.state.isLacking:
		return
	}
	waited := now - max(s.at, p.advancedAt)
	present, _ := d.snapshotLimit()
	if newest := c.Snapshot().Index; newest > max(p.Match(), s.offered) && waited >= d.stallTime() {
		s.to, s.offered, s.at = newest, newest, now
	} else if present > p.Match() && waited >= d.stallTime()<<min(s.tries, maxShortcutDoublings) {
		s.to, s.offered, s.at, s.tries = present, present, now, s.tries+1
	}
}
