package catchup

import (
	"time"

	"github.com/raft/raft/internal/driver/part"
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

// advance begins and ends offers. A snapshot that exists anyway is offered sooner.
func (s *shortcut) advance(t *part.Turn, p *part.Follower) {
	switch sent := p.Transfer(); {
	case !p.IsFull && (sent == nil || sent.Next() == 0):
		*s = shortcut{}
		return
	case s.at == 0:
		s.at = t.Now
		return
	case s.to > 0 && (p.Match() >= s.to || sent != nil && sent.Next() == 0 && isStuck(t, p) || sent == nil && t.Now >= s.at+t.StallTime()):
		s.to, s.at = 0, t.Now
		return
	case s.to > 0 || p.Machine.IsLacking:
		return
	}
	waited := t.Now - max(s.at, p.AdvancedAt)
	present, _ := t.SnapshotLimit()
	if newest := t.Snapshot().Index; newest > max(p.Match(), s.offered) && waited >= t.StallTime() {
		s.to, s.offered, s.at = newest, newest, t.Now
	} else if present > p.Match() && waited >= t.StallTime()<<min(s.tries, maxShortcutDoublings) {
		s.to, s.offered, s.at, s.tries = present, present, t.Now, s.tries+1
	}
}
