package route_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/route"
)

const electionTimeout = time.Second

var errSilent = context.DeadlineExceeded

func refusal(err error) error {
	return &proto.RemoteError{Peer: "b", Code: proto.CodeOf(err), Message: err.Error()}
}

// process has a table, whose only peer is b.
type process struct {
	*route.Table
	now       time.Duration
	published string
}

func newProcess(s route.Settings) *process {
	p := new(process)
	s.ElectionTimeout, s.Now = electionTimeout, func() time.Duration { return p.now }
	s.Publish = func(choice map[proto.NodeID]string) { p.published = choice["b"] }
	p.Table = route.New(s)
	return p
}

func name(l *route.List, c proto.Candidates) { l.Name(map[proto.NodeID]proto.Candidates{"b": c}) }

func (p *process) replica(c proto.Candidates) *route.List {
	l := &route.List{Table: p.Table}
	name(l, c)
	return l
}

// fail lets two calls fail, far enough apart for a turn. between may be nil.
func (p *process) fail(err error, between func()) (next string) {
	at := p.published
	p.NoteResult("b", at, err)
	p.now += 2 * electionTimeout
	if between != nil {
		between()
	}
	p.NoteResult("b", at, err)
	return p.published
}

func TestCandidatesAreTriedInTurnAndANewOneNext(t *testing.T) {
	p := newProcess(route.Settings{})
	l := p.replica(proto.Candidates{First: "logged", Configured: "configured"})
	require.Equal(t, "logged", p.published)
	require.Equal(t, "configured", p.fail(errSilent, nil))
	name(l, proto.Candidates{First: "logged", Stated: "stated", Configured: "configured"})
	for _, want := range []string{"stated", "logged", "configured"} {
		require.Equal(t, want, p.fail(errSilent, nil))
	}
}

func TestOneLongCallIsAWholeTrial(t *testing.T) {
	p := newProcess(route.Settings{})
	p.replica(proto.Candidates{First: "old", Stated: "new"})
	call := func(meanwhile func()) string {
		at := p.Begin("b")
		meanwhile()
		p.now += 10 * electionTimeout
		p.NoteResult("b", at, errSilent)
		return p.published
	}
	require.Equal(t, "new", call(func() {}))
	require.Equal(t, "new", call(func() { p.NoteResult("b", "new", nil) }))
}

func TestOnlyFailuresAtTheAddressInUseCount(t *testing.T) {
	p := newProcess(route.Settings{})
	p.replica(proto.Candidates{First: "old", Stated: "new"})
	require.Equal(t, "old", p.fail(errSilent, func() { p.NoteResult("b", "old", nil) }))
	require.Equal(t, "old", p.fail(proto.ErrAddressChanged, nil))
	p.NoteResult("b", "old", nil)
	require.Equal(t, "new", p.fail(errSilent, nil))
	for range 2 {
		p.now += 2 * electionTimeout
		p.NoteResult("b", "old", errSilent)
	}
	require.Equal(t, "new", p.published)
}

// A copy in another cluster answers probes and pulses too.
func TestAnswerOfAnyProcessEndsOnlyASilence(t *testing.T) {
	for err, want := range map[error]string{errSilent: "old", refusal(proto.ErrWrongCluster): "new"} {
		p := newProcess(route.Settings{})
		p.replica(proto.Candidates{First: "old", Configured: "new"})
		require.Equal(t, want, p.fail(err, func() { p.NoteHeard("b", "old") }))
	}
}

func TestRefusalsKeepTheAddressOfALeader(t *testing.T) {
	for err, want := range map[error]string{refusal(proto.ErrOverloaded): "old", errors.New("no route"): "new"} {
		p := newProcess(route.Settings{})
		p.replica(proto.Candidates{First: "old", Configured: "new"})
		require.Equal(t, want, p.fail(err, func() { p.NoteLeader("b", "old") }))
	}
}

func TestNewAddressInALogCountsAtOnceUnlessAnotherReplicaDisagrees(t *testing.T) {
	p := newProcess(route.Settings{})
	one := p.replica(proto.Candidates{First: "first", Configured: "first"})
	name(one, proto.Candidates{First: "second", Configured: "first"})
	require.Equal(t, "second", p.published)

	other := p.replica(proto.Candidates{First: "second"})
	name(one, proto.Candidates{First: "third", Configured: "first"})
	require.Equal(t, "second", p.published)
	other.Name(nil)
	require.Equal(t, "third", p.published)
}

func TestTableKeepsOneSuggestionForEachNamedPeer(t *testing.T) {
	p := newProcess(route.Settings{Peers: map[proto.NodeID]string{"b": "old"}})
	l := p.replica(proto.Candidates{First: "old"})
	require.False(t, p.IsSought("b"))
	p.Suggest("b", "first")
	p.Suggest("b", "second")
	p.Suggest("stranger", "third")
	for _, want := range []string{"second", "old", "second"} {
		require.Equal(t, want, p.fail(errSilent, nil))
	}
	l.Name(nil)
	require.Empty(t, p.Address("b"))
	require.Equal(t, map[proto.NodeID]string{"b": "old"}, p.Choice())
}
