package replica

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// The applier reports its progress in chunks, so the applied index does not tell in which command a state machine hangs.

// executing names the commands that the state machine has got, and has not returned from. Any goroutine may use it.
type executing struct {
	first atomic.Uint64 // 0: none
	last  atomic.Uint64 // of the last call of ApplyBatch
}

// hangWatch is what the turns have seen of that.
type hangWatch struct {
	first, last proto.Index
	since       time.Duration
	hangs       bool
}

// watchApplier warns once of a call that has taken too long. The driver asks for turns while the applier has a task.
func (r *Replica) watchApplier(now time.Duration, term proto.Term) {
	w, e := &r.hangWatch, &r.applier.executing
	switch first := proto.Index(e.first.Load()); {
	case first != w.first:
		*w = hangWatch{first: first, since: now}
	case first > 0 && !w.hangs && now-w.since >= driver.StallTimeouts*r.settings.Core.ElectionTimeout:
		w.hangs, w.last = true, proto.Index(e.last.Load())
		r.env.Log(core.LogLine{Action: "command hangs", Fact: w.describe(now), Term: term, IsWarning: true}, nil)
	}
}

// describe returns "" unless a call hangs.
func (w *hangWatch) describe(now time.Duration) string {
	if !w.hangs {
		return ""
	}
	commands := fmt.Sprint("the command of entry ", w.first)
	if w.last > w.first {
		commands = fmt.Sprintf("the commands of entries %d to %d", w.first, w.last)
	}
	return fmt.Sprintf("the state machine has not returned from %s for %v: %s", commands, (now - w.since).Round(time.Second), proto.EndHang)
}
