package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// loneCaller is the leader a, whose followers and whose clock a test plays.
type loneCaller struct {
	*Replica
	t   *testing.T
	env *manualEnv
}

// step is how long each action of a loneCaller takes.
const step = 100 * time.Microsecond

func newLoneCaller(t *testing.T) *loneCaller {
	r, e := newManualReplica(t)
	l := &loneCaller{Replica: r, t: t, env: e}
	e.clock = mustTurn(t, r)
	for e.Wake(); e.woken.Load(); {
		l.after(func() {})
		l.finishAll()
	}
	require.Equal(t, proto.Leader, r.driver.View().Role)
	return l
}

// after does something a step later, and then the turns that it causes.
func (l *loneCaller) after(do func()) {
	l.env.clock += step
	do()
	for l.env.woken.Swap(false) {
		mustTurn(l.t, l.Replica)
	}
}

func (l *loneCaller) propose() {
	require.NoError(l.t, l.Inbox.Enqueue(proto.EntryCommand, []byte("x"), Callback(func(proto.Result, error) {})))
}

func (l *loneCaller) save() {
	if batch := l.env.saving; batch != nil {
		l.env.saving = nil
		l.Saved(l.storage.Save(*batch))
	}
}

func (l *loneCaller) apply() {
	if task := l.env.task; task != nil {
		l.env.task = nil
		l.Apply(*task)
	}
}

// answer agrees to the oldest request.
func (l *loneCaller) answer() {
	sent := l.env.sent[0]
	l.env.sent = l.env.sent[1:]
	switch m := sent.Message.(type) {
	case *proto.VoteRequest:
		l.Answered(sent, &proto.VoteResponse{Term: sent.Term, VoteGranted: true, PreVote: m.PreVote, Incarnation: 9}, nil)
	case *proto.AppendEntries:
		match := m.PrevLogIndex + proto.Index(m.Entries.Len())
		l.AppendAnswered(sent.To, sent.Term, &proto.AppendResponse{Term: sent.Term, Success: true, Match: match, Incarnation: 9})
	}
}

func (l *loneCaller) finishAll() {
	for len(l.env.sent) > 0 {
		l.answer()
	}
	l.save()
	l.apply()
}

func TestEventsWakeTheLoopBehindOneThatWaits(t *testing.T) {
	l := newLoneCaller(t)
	l.after(l.propose)
	l.save()
	require.False(t, l.env.woken.Load())
	l.ReadAlone(proto.ReadOptions{Level: proto.ReadLocal}, func(proto.Index, error) {})
	require.True(t, l.env.woken.Load())
}
