package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/fixture"
)

// Each trouble is named, and the remedy that is named works.

// serveCluster gives the shell the handlers of whichever nodes run at the time.
func (s *shell) serveCluster(c *fixture.Cluster) {
	for _, id := range c.IDs {
		s.serve(func(w http.ResponseWriter, r *http.Request) {
			if !c.IsRunning(id) {
				panic(http.ErrAbortHandler)
			}
			admin.Handler(c.Node(id), admin.Options{AllowChanges: true}).ServeHTTP(w, r)
		})
	}
}

func bodyOf(handler http.Handler, path string) string {
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	body, _ := io.ReadAll(w.Body)
	return string(body)
}

// hangUntil returns a hook that does not return from the command "hang" until its process ends.
func hangUntil(killed <-chan struct{}) func(string) error {
	return func(command string) error {
		if command == "hang" {
			<-killed
		}
		return nil
	}
}

// proposeHang proposes that command behind others, which are applied in the same chunk, and returns a pattern for its report.
func proposeHang(n *raft.Node) string {
	for _, command := range []string{"1", "2", "3", "4", "hang"} {
		n.ProposeAsync([]byte(command), func(raft.Result, error) {})
	}
	time.Sleep(time.Second)
	want := fmt.Sprintf(`not returned from the command of entry %d for \d+s: take a goroutine dump.* deploy a state machine`, n.Status().LastIndex)
	time.Sleep(25 * time.Second)
	return want
}

func TestCommandThatHangsOnAllNodes(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		killed := make(chan struct{})
		core, logs := observer.New(zap.WarnLevel)
		c := fixture.StartCluster(t, 3, fixture.Options{
			Configure: func(config *raft.Config) { config.Logger = zap.New(core) },
			Machine:   func(raft.NodeID) raft.StateMachine { return &fixture.Recorder{Before: hangUntil(killed)} },
		})
		s.serveCluster(c)
		want := proposeHang(c.Node(c.Leader()))
		warnings := logs.FilterMessage("command hangs").All()
		require.Len(t, warnings, 3)
		require.Regexp(t, want, warnings[0].ContextMap()["because"])
		for _, path := range []string{"/readyz", "/summary"} {
			require.Regexp(t, want, bodyOf(admin.Handler(c.Node("a"), admin.Options{}), path))
		}
		s.run("status b", exitUnhealthy, want)
		s.run("members", exitUnhealthy, `(?s)`+want+`.*down: 0 of 3 voters are ready, and a command hangs\. A command hangs on a, b, c`)

		close(killed)
		c.Kill(c.IDs...)
		c.Options.Machine = nil
		c.Start(c.IDs...)
		c.AwaitApplied("1", "2", "3", "4", "hang")
		time.Sleep(time.Second)
		s.run("members", 0, "leader")
	})
}

func TestHangOfABatchNamesAllItsEntries(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *shell) {
		m := &hangingBatcher{killed: t.Context().Done()}
		c := fixture.StartCluster(t, 1, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return m }})
		c.Disk("a").Stall()
		proposeHang(c.Node("a"))
		c.Disk("a").Resume()
		time.Sleep(25 * time.Second)
		require.Regexp(t, `not returned from the commands of entries \d to \d for`, c.Status("a").Reason)
	})
}

type hangingBatcher struct {
	constantMachine
	killed <-chan struct{}
}

func (m *hangingBatcher) ApplyBatch(commands []raft.Command, _ []raft.ApplyResult) {
	for _, command := range commands {
		_ = hangUntil(m.killed)(string(command.Data))
	}
}

func TestCommandThatHangsInOneGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		killed := map[string]chan struct{}{"a": make(chan struct{}), "b": make(chan struct{}), "c": make(chan struct{})}
		core, logs := observer.New(zap.WarnLevel)
		r := newRack(s, "", 0)
		r.logger = zap.New(core)
		r.machine = func(id string, _ raft.GroupID) raft.StateMachine {
			return &fixture.Recorder{Before: hangUntil(killed[id])}
		}
		r.up("abc")
		r.found(1, "abc")
		r.found(2, "abc")
		s.run("groups -wait", 0, "2 healthy")
		s.run("transfer a -group 2", 0, "a leads")
		n, _ := r.hosts["a"].Node(2)
		want := proposeHang(n)
		warnings := logs.FilterMessage("command hangs").FilterField(zap.Uint64("group", 2)).All()
		require.Len(t, warnings, 3)
		handler := admin.HostHandler(r.hosts["b"], admin.Options{})
		require.Regexp(t, "group 2: .*"+want, bodyOf(handler, "/readyz"))
		require.Regexp(t, "A command hangs on b, in group 2.*"+want, bodyOf(handler, "/summary"))
		require.Regexp(t, "group 2: 0 of 3 voters are ready, and a command hangs.*"+want, bodyOf(handler, "/groups/2/summary"))
		s.run("groups", exitUnhealthy, `\n2 +unready .*`+want)

		r.machine = func(string, raft.GroupID) raft.StateMachine { return fixture.NewRecorder() }
		for id := range strings.SplitSeq("abc", "") {
			s.run("groups -wait -except 2", 0, "1 healthy")
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			require.ErrorContains(t, r.hosts[id].Stop(ctx), "still stopping")
			cancel()
			close(killed[id])
			r.down(id)
			r.up(id)
		}
		s.run("groups -wait", 0, "2 healthy")
	})
}

func TestMembersShowsWhichNodeDiffersAtTheFirstStart(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		c := fixture.NewCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			if id == "c" {
				config.Peers["a"] = "another port"
			}
		}})
		c.Start(c.IDs...)
		s.serveCluster(c)
		time.Sleep(3 * time.Second)
		out := s.run("members", exitUnhealthy, `(?s)c +pipe:3 +in no cluster\nb .*\na .*must run, with the same Peers, addresses and Cluster`)
		require.Regexp(t, `\na: .*waits for c \(.*its Peers, its addresses or its Cluster differ\)\n`, out)
		require.Regexp(t, `\nc: .*waits for a \(.* and b \(`, out)
		require.Regexp(t, `"advice":"[^"]*waits for c`, bodyOf(admin.Handler(c.Node("a"), admin.Options{}), "/summary"))

		c.Stop("c")
		c.Options.Each = nil
		c.Start("c")
		time.Sleep(5 * time.Second)
		s.run("members", 0, "leader")
	})
}

func TestMembersForgetsDamageThatIsRepaired(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) { config.ScrubInterval = 20 * time.Second }))
		s.serveCluster(c)
		c.StartRepair("c")
		c.AwaitReady("c")
		require.NotContains(t, s.run("members", 0, `c .* voter +follower`), "damaged")
	})
}

func TestDatabaseWithoutItsDirectory(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		options := fixture.DurableMachines(func(config *raft.Config) { config.Join, config.Repair = true, true })
		options.Each = fixture.Directories(t).Each
		c := fixture.StartFilled(t, 3, options)
		s.serveCluster(c)
		c.Stop("c")
		dir := c.Config("c").DataDir
		require.NoError(t, os.Rename(dir, filepath.Join(filepath.Dir(dir), "lost")))
		n, err := c.FailStart("c")
		const want = "mount the data directory that belongs to this state.*If other members have it, delete the state.*unless it rejoins by itself"
		require.Regexp(t, want, err)
		require.Regexp(t, want, bodyOf(admin.Handler(n, admin.Options{}), "/readyz"))
		require.Regexp(t, want, bodyOf(admin.Handler(n, admin.Options{}), "/summary"))
		s.run("members", exitUnhealthy, "No answer from c.*its log says why")

		c.DurableMachine("c").With(func(m *fixture.DurableMachine) { m.Current, m.Durable = fixture.DurableState{}, fixture.DurableState{} })
		c.Start("c")
		c.AwaitReady("c")
		s.run("members", 0, `c .* voter +follower`)
		require.Len(t, c.Applied("c"), 30)
	})
}

func TestDatabasesWithoutTheDirectoriesOfTheirHosts(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		databases := map[string]*fixture.DurableMachine{"a": {}, "b": {}}
		core, logs := observer.New(zap.WarnLevel)
		r := newRack(s, "", 0)
		r.logger, r.machine = zap.New(core), func(id string, _ raft.GroupID) raft.StateMachine { return databases[id] }
		r.up("ab")
		r.found(7, "ab")
		s.run("groups -wait", 0, "1 healthy")
		s.run("transfer a -group 7", 0, "a leads")
		n, _ := r.hosts["a"].Node(7)
		s.propose(n)
		time.Sleep(time.Second)
		r.down("ab")
		require.NoError(t, os.Rename("a", "unmounted"))
		r.up("a")
		_, err := r.hosts["a"].Create(t.Context(), 7, map[raft.NodeID]string{"a": "a:1", "b": "b:1"})
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		const want = "mount the data directory that belongs to this state"
		require.Equal(t, 1, logs.FilterMessage("wait to be added").FilterField(zap.Uint64("group", 7)).Len())
		handler := admin.HostHandler(r.hosts["a"], admin.Options{})
		require.Regexp(t, "group 7: .*"+want, bodyOf(handler, "/readyz"))
		require.Regexp(t, `"advice":"A state lacks its log on a, in group 7[^"]*`+want, bodyOf(handler, "/summary"))
		s.run("groups", exitUnhealthy, `\n7 .*`+want)
		s.run("members -group 7", exitUnhealthy, "group 7: a knows no members yet. A state lacks its log on a.*"+want)

		r.down("a")
		require.NoError(t, os.RemoveAll("a"))
		require.NoError(t, os.Rename("unmounted", "a"))
		r.up("ab")
		s.run("groups -wait", 0, "1 healthy")
	})
}

// follow runs the command that a summary suggests in its JSON.
func (s *shell) follow(summary string) {
	s.Helper()
	_, command, _ := strings.Cut(summary, `\"raftctl `)
	command, _, isQuoted := strings.Cut(command, `\"`)
	require.True(s, isQuoted, summary)
	s.run(command, 0, "")
}

func TestAdviceForAStoppedAndForADeletedReplica(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "", 0)
		r.options.AllowDelete = true
		r.up("abc")
		r.found(1, "abc")
		r.found(2, "abc")
		s.run("groups -wait", 0, "2 healthy")
		summary := func(id, path string) string {
			return bodyOf(admin.HostHandler(r.hosts[id], admin.Options{}), path+"/summary")
		}

		s.run("replica stop b 2", 0, "")
		time.Sleep(3 * time.Second)
		require.Contains(t, summary("b", ""), `"the replica has stopped on b, in group 2"`)
		require.Contains(t, summary("b", "/groups/2"), `"group 2: the replica on b has stopped"`)
		s.run("members -group 2", exitUnhealthy, `(?s)b +b:1 +voter +stopped .*"raftctl replica start b 2"`)
		s.follow(summary("a", "/groups/2"))
		s.run("groups -wait", 0, "2 healthy")

		s.run("replica delete b 2 -yes", 0, "")
		time.Sleep(10 * time.Second)
		require.Regexp(t, `"advice":"[^"]*has deleted its replica of group 2[^"]*add the host again \(raftctl add -group 2`, summary("b", ""))
		s.run("groups", exitUnhealthy, `\n2 .*add the host again`)
		s.follow(summary("a", "/groups/2"))
		s.run("groups -wait", 0, "2 healthy")
	})
}
