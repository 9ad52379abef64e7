package host

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// idleEnv is an [Env] for a host whose replicas do not run.
type idleEnv struct{ Env }

func (idleEnv) Now() time.Duration                  { return 0 }
func (idleEnv) UpdatePeers(map[proto.NodeID]string) {}
func (idleEnv) Start(*Tenant)                       {}
func (idleEnv) WakeWriter()                         {}
func (idleEnv) WakePulser()                         {}
func (idleEnv) Fail(error)                          {}

// openIdle returns a host with one tenant. Its settings know b.
func openIdle(t *testing.T) (*Host, *Tenant) {
	h, err := Open(Settings{
		ID: "a", Peers: map[proto.NodeID]string{"b": "b:1"}, FS: vfs.NewMemory(), Dir: "host", Log: wal.Options{Inline: true},
		HeartbeatInterval: time.Second / 10, ElectionTimeout: time.Second, MaxGroups: 1,
	}, idleEnv{})
	require.NoError(t, err)
	tenant, err := h.Create(1, nil)
	require.NoError(t, err)
	return h, tenant
}

// sendRosterTo has a peer list the groups from 1 on, all failed and of another cluster.
func sendRosterTo(t *testing.T, h *Host, from proto.NodeID, groups int) {
	m := proto.Roster{Version: uint64(groups), HasEntries: true}
	for i := range groups {
		m.Entries = append(m.Entries, proto.RosterEntry{Group: proto.GroupID(i + 1), Founding: 2, Failure: proto.Failed})
	}
	_, err := h.answerRoster(&proto.ForwardRequest{From: from, To: "a", Kind: proto.ForwardRoster, Payload: m.Marshal()})
	require.NoError(t, err)
}

func TestRostersOfStrangersAreBoundedAndLeaveRoomForMembers(t *testing.T) {
	h, tenant := openIdle(t)
	const half = 2048
	h.settings.MemoryBytes = 1 << 20
	tenant.noteCluster(proto.ClusterID{Founding: 1})

	sendRosterTo(t, h, "huge", half+1)
	require.Zero(t, h.rosters.held())
	for i := range 10 {
		sendRosterTo(t, h, proto.NodeID(fmt.Sprint("x", i)), half/2)
	}
	require.Equal(t, half, h.rosters.held())
	sendRosterTo(t, h, "x0", half/2-1)
	require.Equal(t, half-1, h.rosters.held(), "a roster replaces the last one")

	sendRosterTo(t, h, "b", 10*half)
	require.Equal(t, half, h.rosters.held())
	others, failures := h.rosters.compare("a", h.groups())
	require.Equal(t, map[proto.GroupID][]proto.NodeID{1: {"b", "x0", "x1"}}, others)
	require.Empty(t, failures)
}

func TestRostersOfKnownHostsAreBounded(t *testing.T) {
	room := rosterRoom{half: 2, groups: []proto.GroupID{1, 3, 4}}
	require.Equal(t, []proto.RosterEntry{{Group: 1}, {Group: 3}}, room.fit([]proto.RosterEntry{{Group: 1}, {Group: 2}, {Group: 3}, {Group: 4}}, 2))
}

func TestHoldersOfAMissingGroupAreBounded(t *testing.T) {
	h, _ := openIdle(t)
	for i := range 2 * maxHolders {
		h.noteGroupsOn(proto.NodeID(fmt.Sprint("x", i)), []proto.GroupID{7, 8})
	}
	require.Len(t, h.heldBy, h.settings.MaxGroups)
	require.Len(t, h.heldBy[7], maxHolders)
}
