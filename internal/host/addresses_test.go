package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// bookEnv is an [Env] for a host whose replicas do not run.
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
