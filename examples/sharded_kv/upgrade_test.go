package main

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

var oldProgram = flag.String("old", "", "the sharded_kv of another release, which TestHostsAreUpgradedUnderLoad upgrades; by default this one")

// TestHostsAreUpgradedUnderLoad upgrades hosts of the old release. It also downgrades hosts that this release has founded.
func TestHostsAreUpgradedUnderLoad(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", "old")
	t.Run("forward", func(t *testing.T) { changeProgram(t, *oldProgram, "") })
	if *oldProgram != "" {
		t.Run("back", func(t *testing.T) { changeProgram(t, "", *oldProgram) })
	}
}

// changeProgram switches three hosts to another program one by one, while clients write. The first host goes back once,
// and the second is killed instead of stopped. Every group must commit while a host is down, also if that takes a
// replica of each release. At the end each host must have every acknowledged write.
func changeProgram(t *testing.T, from, to string) {
	t.Parallel()
	s := newSite(t)
	s.program = from
	s.start("abc")
	s.awaitSettled("abc")
	s.keys = writeToEachGroup(t, s.web("a"), "first")
	awaitMetadata(t, s.web("a"))
	incarnations := map[string]uint64{}
	inspect := func(id string) {
		stopped, err := raft.InspectHost(t.Context(), filepath.Join(s.dir, id))
		require.NoError(t, err)
		require.Len(t, stopped.Replicas, defaultGroups)
		for _, r := range stopped.Replicas {
			name := fmt.Sprintf("group %d on %s", r.Group, r.ID)
			incarnations[name] = cmp.Or(incarnations[name], r.Incarnation)
			require.Equal(t, incarnations[name], r.Incarnation, "%s has not found its data, and was added again", name)
		}
	}
	s.underLoad("abc", func() {
		for i, step := range []struct {
			id, other string
			end       func(ids string)
			program   string
		}{
			{"a", "b", s.stop, to}, {"a", "b", s.stop, from}, {"a", "b", s.stop, to}, {"b", "c", s.kill, to}, {"c", "a", s.stop, to},
		} {
			for group := 1; group <= defaultGroups; group += 8 { // the others start from their logs
				a := send(t.Context(), s.web(step.id), request{method: http.MethodPost, path: fmt.Sprintf("/raft/groups/%d/snapshot", group)})
				require.Equal(t, http.StatusOK, a.status, "%s", a.body)
			}
			step.end(step.id)
			inspect(step.id)
			s.keys = append(s.keys, writeToEachGroup(t, s.web(step.other), fmt.Sprint("step", i))...)
			s.program = step.program
			s.start(step.id)
			s.awaitSettled("abc")
		}
	})
	s.verify("abc")
	s.kill("abc")
	for _, id := range []string{"a", "b", "c"} {
		inspect(id)
	}
	t.Logf("each host has all %d acknowledged writes", len(s.keys))
}

// writeToEachGroup returns the keys that it has written. Each is its own value.
func writeToEachGroup(t *testing.T, address, prefix string) (keys []string) {
	isWritten := map[raft.GroupID]bool{}
	for n, limit := 0, time.Now().Add(settleTimeout); len(keys) < defaultGroups; n++ {
		key := fmt.Sprint(prefix, "/", n)
		if isWritten[groupOf(key, defaultGroups)] {
			continue
		}
		a := send(t.Context(), address, request{http.MethodPut, "/kv/" + key, []byte(key)})
		if a.status == http.StatusNoContent {
			keys, isWritten[groupOf(key, defaultGroups)] = append(keys, key), true
		}
		require.True(t, time.Now().Before(limit), "only %d groups commit; the last answer is %d %s", len(keys), a.status, a.body)
	}
	return keys
}

// awaitMetadata waits until the founders have added their metadata to each group.
func awaitMetadata(t *testing.T, address string) {
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		for i := range defaultGroups {
			a := send(t.Context(), address, request{method: http.MethodGet, path: fmt.Sprintf("/raft/groups/%d/status", i+1)})
			var status raft.Status
			require.NoError(c, json.Unmarshal(a.body, &status), "%s", a.body)
			require.Len(c, status.Members, replicas)
			for _, m := range status.Members {
				require.NotEmpty(c, m.Metadata)
			}
			require.GreaterOrEqual(c, status.CommitIndex, status.ConfigurationIndex)
		}
	}, settleTimeout, 100*time.Millisecond)
}
