package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

// startHosts starts hosts with the groups 0 to 4. The order of the addresses is a, b, c.
func (s *shell) startHosts() *testhosts.Hosts {
	hosts := testhosts.Start(s.T, raft.Config{})
	for _, id := range []raft.NodeID{"c", "b", "a"} {
		s.serve(admin.HostHandler(hosts.ByID[id], admin.Options{AllowChanges: true, AllowRestore: true}).ServeHTTP)
	}
	hosts.Found(0, 5)
	time.Sleep(5 * time.Second)
	return hosts
}

func TestGroupsShowsTheTroubledOnesFirst(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		hosts := s.startHosts()
		s.run("groups", 0, `REASON\n(\d +healthy .*\n){5}Groups: 5 healthy.\n$`)
		s.run("status", 0, `Host +a\nReady +true`)
		s.run("status -o json", 0, `"id":"a".*"readiness":\[{"name":"host"}`)
		s.run("events", 0, `group=\d`)
		node, _ := hosts.ByID["c"].Node(3)
		require.NoError(t, node.Stop(t.Context()))
		s.run("groups -n 2", exitUnhealthy, `REASON\n3 +stopped +c .*\n0 +healthy.*\nGroups: 1 stopped, 4 healthy. These are the first 2.*\n.*c is not ready`)
		s.run("groups -o json", exitUnhealthy, `^\[{"group":3,"state":"stopped"`)
		s.run("status c", exitUnhealthy, `Trouble +group 3 is stopped`)
		s.run("status d", exitUnreachable, `no address of -addr answers as host "d"`)
	})
}

func TestCommandsWorkOnOneGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		hosts := s.startHosts()
		for _, command := range []string{"members", "remove a"} {
			s.run(command, exitUsage, "is a host with many groups: give .* a -group")
		}
		s.run("transfer b -group 0", 0, "b")
		s.run("status b -group 0", 0, `State +leader`)
		s.run("remove a -group 0", 0, "a")
		node, _ := hosts.ByID["a"].Node(0)
		require.NoError(t, node.Stop(t.Context()))
		require.NoError(t, hosts.ByID["a"].Delete(t.Context(), 0))
		s.run("members -group 0", 0, "skipped: this host runs no replica of group 0")
		s.run("add a a:1 -group 0", 0, "a is a member")
		s.run("backup file -group 004", 0, "The backup is intact")
		s.run("replace-state file -yes -group 4", 0, "has the state of the backup")
		s.run("status -group 9", exitFailed, "no replica of group 9\n$")
	})
}

func TestDrainNeedsToKnowWhichHost(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startHosts()
		s.run("transfer b -group 1", 0, "b")
		s.run("drain", exitUsage, "name the host")
		s.run("drain b -group 1", exitUsage, "no flag -group")
		s.run("drain b", 0, "b leads no group")
		s.run("status b", 0, `Draining +true\n.*\nLeading +0`)
		time.Sleep(time.Second)
		s.run("status a", 0, "b is draining")
		s.run("undrain -addr pipe:2/raft", 0, "b may lead again")
		s.run("status b", 0, `Draining +false`)
	})
}

func TestCommandsOfHostsRefuseANode(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		s.run("groups", exitUsage, "serves a single node")
		s.run("drain", exitUsage, "serves a single node")
		s.run("status -group 1", exitFailed, "-group needs an admin.HostHandler")
	})
}
