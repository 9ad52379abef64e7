package members_test

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// site is a cluster of a, b and c over TCP, on a network that it shares with other sites.
// A change of its fields affects the nodes that start afterwards.
type site struct {
	*fixture.Cluster
	pipes     *testenv.PipeNetwork
	host      string
	name      string
	dirs      map[raft.NodeID]string
	storages  map[raft.NodeID]raft.Storage // instead of dirs
	places    map[raft.NodeID]raft.NodeID  // the node whose address a node uses instead of its own
	configure func(*raft.Config)
}

var siteIDs = []raft.NodeID{"a", "b", "c"}

func newSite(t *testing.T, pipes *testenv.PipeNetwork, host, name string) *site {
	s := &site{
		pipes: pipes, host: host, name: name, configure: func(*raft.Config) {},
		dirs: map[raft.NodeID]string{}, storages: map[raft.NodeID]raft.Storage{},
	}
	root := testenv.TempDir(t)
	for _, id := range []raft.NodeID{"a", "b", "c", "d"} {
		s.dirs[id] = filepath.Join(root, string(id))
	}
	s.Cluster = fixture.NewCluster(t, len(siteIDs), fixture.Options{
		Each: func(id raft.NodeID, config *raft.Config) {
			*config = raft.NewConfig(id, s.address(id), map[raft.NodeID]string{"a": s.address("a"), "b": s.address("b"), "c": s.address("c")})
			if config.Cluster, config.Storage = s.name, s.storages[id]; config.Storage == nil {
				config.DataDir = s.dirs[id]
			}
			config.TrailingEntries, config.SegmentBytes = 1, 64<<10
			s.configure(config)
		},
		Connect: func(config raft.Config) raft.Transport { return fixture.OverPipes(pipes, config.Address, config.Peers) },
	})
	t.Cleanup(func() { s.Options.Ended = fixture.AnyExit }) // a copy may have stopped itself
	return s
}

// unnamed is a storage that does not record the cluster name, as in version 0.2.0.
type unnamed struct{ raft.Storage }

func (u unnamed) Save(batch raft.SaveBatch) error {
	if batch.HardState != nil {
		state := *batch.HardState
		state.Learned, batch.HardState = nil, &state
	}
	return u.Storage.Save(batch)
}

// foundSite returns a running site with some commands. If isOld is set, its storages have recorded no name.
func foundSite(t *testing.T, name string, isOld bool) *site {
	s := newSite(t, testenv.NewPipeNetwork(), "production", name)
	if isOld {
		for _, id := range siteIDs {
			s.storages[id] = unnamed{raft.NewMemoryStorage()}
		}
	}
	s.Start(siteIDs...)
	s.write()
	for id, storage := range s.storages { // the next start is an upgrade
		s.storages[id] = storage.(unnamed).Storage
	}
	return s
}

func (s *site) address(id raft.NodeID) string {
	return string(cmp.Or(s.places[id], id)) + "." + s.host + ":1"
}

// write requires that all running nodes apply a new command, and returns the leader.
func (s *site) write() *raft.Node {
	s.T.Helper()
	time.Sleep(testenv.Size(3*electionTimeout, convergeTime))
	var nodes []*raft.Node
	for _, id := range s.Running() {
		nodes = append(nodes, s.Node(id))
	}
	leader := fixture.AwaitLeader(s.T, nodes...)
	result, err := leader.Propose(fixture.TimeoutContext(s.T), []byte(s.host))
	require.NoError(s.T, err)
	for end := time.Now().Add(convergeTime); time.Now().Before(end); time.Sleep(heartbeat) {
		if !testenv.Full() && !slices.ContainsFunc(nodes, func(n *raft.Node) bool { return n.Status().AppliedIndex < result.Index }) {
			break
		}
	}
	for _, id := range s.Running() {
		status := s.Status(id)
		require.GreaterOrEqual(s.T, status.AppliedIndex, result.Index, "%s: %s", id, status.Reason)
		require.Equal(s.T, leader.Status().Fingerprint, status.Fingerprint)
	}
	return leader
}

// rollingRestart restarts one node after the other, and writes in between.
func (s *site) rollingRestart() {
	s.T.Helper()
	for _, id := range siteIDs {
		s.Stop(id)
		s.write()
		s.Start(id)
		s.write()
	}
}

// copyAs returns a site with copies of the storages. Storages in memory must have compacted nothing.
func (s *site) copyAs(name string) *site {
	copied := newSite(s.T, s.pipes, "staging", name)
	s.Stop(siteIDs...)
	for _, id := range siteIDs {
		if s.storages[id] == nil {
			require.NoError(s.T, os.CopyFS(copied.dirs[id], os.DirFS(s.dirs[id])))
			continue
		}
		state, err := s.storages[id].Load()
		require.NoError(s.T, err)
		entries, err := s.storages[id].Entries(1, state.Last, 1<<20)
		require.NoError(s.T, err)
		copied.storages[id] = raft.NewMemoryStorage()
		require.NoError(s.T, copied.storages[id].Save(raft.SaveBatch{HardState: &state.HardState, Entries: entries, Commit: state.Commit}))
	}
	s.Start(siteIDs...)
	s.write()
	return copied
}

func (s *site) requireOwnAddresses() {
	s.T.Helper()
	for _, m := range s.write().Status().Members {
		require.Equal(s.T, s.address(m.ID), m.Address)
	}
}
