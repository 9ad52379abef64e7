package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

var threePeers = map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}

// startPeer starts one of three initial members, and lets it look for the others.
func (s *shell) startPeer(id raft.NodeID) {
	config := raft.NewConfig(id, threePeers[id], threePeers)
	config.Storage = raft.NewMemoryStorage()
	node, err := raft.NewNode(config, constantMachine{}, s.network.Transport(id))
	require.NoError(s, err)
	s.serve(admin.Handler(node, admin.Options{AllowChanges: true}).ServeHTTP)
	require.NoError(s, node.Start(s.Context()))
	s.Cleanup(func() { _ = node.Stop(context.Background()) })
	time.Sleep(3 * time.Second)
}

func TestFoundBeginsWithAMajorityOfPeers(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startPeer("a")
		s.run("found", exitUsage, "want raftctl found ID...")
		s.run("found b c -yes", exitUnreachable, "no address of -addr answers as one of b, c")
		s.run("found a -yes", exitFailed, "1 of the 3 Peers: want a majority")
		s.run("found a x -yes", exitFailed, `Peers of a has no voter "x"`)
		s.run("found a b -yes", exitFailed, "b does not answer.*start")
		s.startPeer("b")
		for _, command := range []string{"status", "members"} {
			s.run(command, exitUnhealthy, `(?s)first start needs all of Peers, and waits for c \(.*raftctl found`)
		}
		s.run("found a b", exitFailed, "(?s)second, empty cluster.*not confirmed")
		s.stdin = "yes\n"
		s.run("found a b", 0, "Type yes to begin a new cluster with a, b: The new cluster has begun with a, b")
		time.Sleep(3 * time.Second)
		s.run("members", exitUnhealthy, `c +c:1 +learner +no answer`)
		s.run("found a c", exitFailed, "belongs to a cluster already")
		s.startPeer("c")
		s.run("members", 0, `c +c:1 +voter +follower`)
	})
}

func TestFoundBeginsOneGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		hosts := testhosts.Start(t, raft.Config{})
		s.serve(admin.HostHandler(hosts.ByID["b"], admin.Options{AllowChanges: true}).ServeHTTP)
		peers := map[raft.NodeID]string{"a": "a:1", "b": "b:1", "absent": "absent:1"}
		for _, id := range []raft.NodeID{"a", "b"} {
			_, err := hosts.ByID[id].Create(t.Context(), 7, peers)
			require.NoError(t, err)
		}
		time.Sleep(5 * time.Second)
		s.run("groups", exitUnhealthy, "waits for absent")
		s.run("found a b -yes", exitUsage, "give .* a -group")
		s.run("found a b -yes -group 8", exitFailed, "no replica of group 8")
		s.run("found a b -yes -group 7 -o json", 0, `^{"ids":\["a","b"\]}\n$`)
		time.Sleep(5 * time.Second)
		s.run("status -group 7", 0, `Leader +[ab]`)
	})
}
