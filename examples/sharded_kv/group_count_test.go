package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func TestOnlyTheLastGroupConfirmsTheNumber(t *testing.T) {
	begun := func(group raft.GroupID, voters ...raft.NodeID) raft.GroupStatus {
		return raft.GroupStatus{Group: group, AppliedIndex: 2, Founding: "1", Voters: voters}
	}
	s := &server{groups: 4, founders: map[raft.NodeID]string{"a": "", "b": "", "c": ""}}
	for name, c := range map[string]struct {
		all  []raft.GroupStatus
		want string
	}{
		"the same":                  {all: []raft.GroupStatus{begun(4), begun(1)}},
		"another has begun in vain": {all: []raft.GroupStatus{begun(4), {Group: 5}}},
		"more":                      {[]raft.GroupStatus{begun(4), begun(10)}, "the store has 10 groups"},
		"fewer":                     {[]raft.GroupStatus{begun(3, "a", "b", "c")}, "the store has 3 groups"},
		"being founded":             {[]raft.GroupStatus{begun(3, "a", "b", "c"), {Group: 4}}, "not known"},
		"restored in parts":         {[]raft.GroupStatus{begun(3, "a")}, "not known"},
		"a later one has stopped":   {[]raft.GroupStatus{begun(4), {Group: 5, State: raft.GroupStopped}}, "not known"},
	} {
		if err := s.confirmCount(c.all); c.want == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.want, name)
		}
	}
}

func TestHostWithAnotherNumberOfGroupsLosesNoWrite(t *testing.T) {
	testenv.FullOnly(t, "takes ten seconds of real time")
	const groups = 4
	dir, at := testenv.TempDir(t), testenv.FreeAddresses("a", "b", "c", "a-http", "b-http", "c-http")
	start := func(id raft.NodeID, groups int) *server {
		s, err := listen(settings{
			id: id, founders: map[raft.NodeID]string{"a": at["a"], "b": at["b"], "c": at["c"]}, raftAddress: at[string(id)], httpAddress: at[string(id)+"-http"],
			dir: filepath.Join(dir, string(id)), groups: groups, log: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = s.stop() })
		require.NoError(t, s.start(t.Context()))
		return s
	}
	awaitWell := func(s *server) {
		require.Eventually(t, func() bool {
			o := s.host.Overview(raft.ReadyOptions{})
			return s.checkCount() == nil && len(o.Groups) == groups && o.Readiness.Err() == nil
		}, settleTimeout, retryInterval)
	}
	var keys []string
	requireRefused := func(wrong int) {
		c := start("c", wrong)
		for len(c.failed) == 0 && t.Context().Err() == nil {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			key := fmt.Sprint("key", len(keys))
			if send(ctx, at["c-http"], request{http.MethodPut, "/kv/" + key, []byte(key)}).status == http.StatusNoContent {
				keys = append(keys, key)
			}
			cancel()
		}
		require.ErrorContains(t, <-c.failed, fmt.Sprintf("-groups is %d, and the store has %d groups", wrong, groups))
		require.NoError(t, c.stop())
	}
	a, b := start("a", groups), start("b", groups)
	requireRefused(groups + 3) // at the founding
	c := start("c", groups)
	awaitWell(c)
	require.NoError(t, c.stop())
	requireRefused(groups - 1)
	require.NoError(t, os.RemoveAll(c.dir))
	requireRefused(groups - 2)
	c = start("c", groups)
	awaitWell(c)

	// A store of version 0.4.0 has no number, and neither do its other hosts store one.
	for _, s := range []*server{a, b, c} {
		s.cancel()
	}
	forget, _ := json.Marshal(command{Delete: true})
	require.Eventually(t, func() bool {
		node, _ := a.host.Node(rosterGroup)
		_, err := node.Propose(t.Context(), forget)
		return err == nil && c.checkCount() != nil
	}, settleTimeout, retryInterval)
	require.NoError(t, c.stop())
	requireRefused(groups - 1)
	requireRefused(groups + 1)
	awaitWell(start("c", groups))
	require.NoError(t, verify(t.Context(), plain, at["a-http"], keys))
}
