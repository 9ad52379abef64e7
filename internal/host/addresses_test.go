package host

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// bookEnv is an [Env] for a host whose replicas only choose addresses.
type bookEnv struct {
	Env
	now   time.Duration
	peers map[proto.NodeID]string
}

func (e *bookEnv) Now() time.Duration                        { return e.now }
func (e *bookEnv) UpdatePeers(peers map[proto.NodeID]string) { e.peers = peers }
func (e *bookEnv) Start(*Tenant)                             {}
func (e *bookEnv) WakeWriter()                               {}
func (e *bookEnv) WakePulser()                               {}
func (e *bookEnv) Fail(error)                                {}

// openWithOldAddress returns a host with one tenant. Its settings have the address "old" for b.
func openWithOldAddress(t *testing.T) (*Host, *Tenant, *bookEnv) {
	env := new(bookEnv)
	h, err := Open(Settings{
		ID: "a", Peers: map[proto.NodeID]string{"b": "old"}, FS: vfs.NewMemory(), Dir: "host", Log: wal.Options{Inline: true},
		HeartbeatInterval: time.Second / 10, ElectionTimeout: time.Second, MaxGroups: 1,
	}, env)
	require.NoError(t, err)
	tenant, err := h.Create(1, nil)
	require.NoError(t, err)
	return h, tenant, env
}

// A replica turns to its next address after each failed call. So does the host, after every second one.
func TestHostTriesAnAddressThatItsReplicaHasJustLeft(t *testing.T) {
	h, tenant, env := openWithOldAddress(t)
	for call := range 10 {
		tenant.UpdatePeers(map[proto.NodeID]string{"b": []string{"old", "new"}[call%2]})
		if env.peers["b"] == "new" {
			return
		}
		env.now += time.Second
		h.NoteResult("b", 0, errors.New("no answer"))
	}
	t.Fatal("no call has gone to the new address")
}

// Calls to the last address may fail after the host has left it, and their callers pause before the next ones.
func TestHostStaysAtAnAddressLongEnoughForANewCall(t *testing.T) {
	h, tenant, env := openWithOldAddress(t)
	tenant.UpdatePeers(map[proto.NodeID]string{"b": "new"})
	for since := env.now; env.now < since+2*time.Second; env.now += 100 * time.Millisecond {
		require.Less(t, env.now, time.Minute, "no address has lasted for two election timeouts")
		was := env.peers["b"]
		h.NoteResult("b", 0, errors.New("no answer"))
		if env.peers["b"] != was {
			since = env.now
		}
	}
}

func TestCallsThatHungAtTheLastAddressDoNotCountAgainstTheNext(t *testing.T) {
	for _, late := range []error{context.DeadlineExceeded, proto.ErrAddressChanged} {
		h, tenant, env := openWithOldAddress(t)
		tenant.UpdatePeers(map[proto.NodeID]string{"b": "new"})
		for was := env.peers["b"]; env.peers["b"] == was; env.now += time.Second {
			h.NoteResult("b", 0, errors.New("no answer"))
		}
		next := env.peers["b"]
		for range 5 {
			env.now += time.Second
			h.NoteResult("b", 10*time.Second, late)
			require.Equal(t, next, env.peers["b"])
		}
	}
}

// A removed replica calls one that was deleted. The other replicas follow a third host, and make no calls.
func TestHostRestsAtTheOnlyAddressThatAnswersPulses(t *testing.T) {
	h, tenant, env := openWithOldAddress(t)
	tenant.UpdatePeers(map[proto.NodeID]string{"b": "new"})
	callsToOld := func(calls int, peerRuns bool) (count int) {
		for range calls {
			env.now += time.Second
			link, err := proto.Link{Peer: "b"}, errors.New("no answer")
			if env.peers["b"] == "old" {
				count++
			} else if peerRuns {
				link.ID, link.HeardAt, err = 1, env.now, &proto.RemoteError{Peer: "b", Code: proto.CodeOtherDisk}
			}
			h.Budgets.Host.Store(&replica.HostState{Links: &proto.Links{Out: []proto.Link{link}}})
			h.NoteResult("b", 0, err)
		}
		return count
	}
	require.Positive(t, callsToOld(10, true))
	require.Zero(t, callsToOld(80, true))
	require.Positive(t, callsToOld(40, true), "a second host with that ID may have started there")
	require.Positive(t, callsToOld(2, false), "the rest ends with the link")
}
