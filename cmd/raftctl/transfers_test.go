package main

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/ops/health"
	"github.com/raft/raft/internal/test/testhosts"
)

// startMoves starts hosts whose groups are on a alone. The order of the addresses is a, b.
func (s *shell) startMoves(config raft.Config, groups int) *testhosts.Moves {
	moves := testhosts.StartMoves(s.T, config, groups)
	for _, id := range []raft.NodeID{"b", "a"} {
		s.serve(admin.HostHandler(moves.ByID[id], admin.Options{AllowChanges: true}).ServeHTTP)
	}
	return moves
}

// awaitTransfers waits until a host has count transfers that match.
func (s *shell) awaitTransfers(host *raft.Host, count int, matches func(health.Transfer) bool) {
	s.Helper()
	require.EventuallyWithT(s, func(c *assert.CollectT) {
		all := health.TransfersOfHosts(host.Overview(raft.ReadyOptions{}))
		assert.Len(c, slices.DeleteFunc(slices.Clone(all), func(t health.Transfer) bool { return !matches(t) }), count, "%+v", all)
	}, time.Minute, 100*time.Millisecond)
}

func TestStreamedStateShowsFromItsFirstBytesToItsRestore(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		moves := s.startMoves(raft.Config{}, 1)
		const streamed = `[\d.]+ .iB so far, [\d.]+ .?i?B/s`
		const stalled = streamed + `, waits for the leader's state machine or disk\n`
		s.run("add b b:1 -group 1 -timeout 7s", exitUnknown, `Progress: snapshot from a to b: `+stalled)
		moves.Add(1, "b")
		s.run("status a -group 1", 0, `Sending to b +`+stalled)
		s.run("status b -group 1", exitUnhealthy, `Receiving +`+streamed+`\n`)
		s.run("members -group 1", exitUnhealthy, `\nb: snapshot from a to b: `+stalled+`raftctl`)
		s.run("status a", 0, `Transfer +group 1, snapshot from a to b: `+stalled)
		s.run("status a -o json", 0, `"transfers":\[{"group":1,"host":"a","peer":"b",.*"total":0,.*"direction":"send","waits_for":"state"}\]`)
		s.run("groups", exitUnhealthy, `REASON\n1 .*\nTransfer: group 1, snapshot from a to b: `+stalled+`Groups`)
		s.run("groups -o json", exitUnhealthy, `"transfers":\[{"group":1,"host":"a",[^}]*"waits_for":"state"}\]`)

		close(moves.Streams)
		s.awaitTransfers(moves.ByID["b"], 1, func(t health.Transfer) bool { return t.Direction == health.Restore && t.Done > 0 })
		const restored = `1.0 MiB of 2.0 MiB, .*B/s\n`
		s.run("status a -group 1", 0, `Sending to b +waits for the receiver to restore it\n`)
		s.run("status b -group 1", exitUnhealthy, `Restoring +`+restored)
		s.run("groups", exitUnhealthy, `REASON\n1 .*\nTransfer: group 1, restore on b: `+restored+`Groups`)

		close(moves.Restores)
		s.awaitTransfers(moves.ByID["a"], 0, func(health.Transfer) bool { return true })
		s.run("add b b:1 -group 1", 0, `^b is a member`)
	})
}

func TestRunningTransfersComeBeforeThoseThatWait(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		moves := s.startMoves(raft.Config{SnapshotRate: 64 << 10}, 6)
		close(moves.Streams)
		for group := raft.GroupID(6); group > 3; group-- {
			moves.Add(group, "b")
		}
		s.awaitTransfers(moves.ByID["a"], 3, func(t health.Transfer) bool { return t.WaitsFor == "rate_limit" })
		for group := raft.GroupID(3); group > 0; group-- {
			moves.Add(group, "b")
		}
		s.awaitTransfers(moves.ByID["a"], 3, func(t health.Transfer) bool { return t.WaitsFor == "turn" })
		s.run("groups -n 4 -addr pipe:2/raft", exitUnhealthy,
			`(Transfer: group [456], .* so far, .*, waits for the rate limit\n){3}Transfer: group 1, .*b: waits for its turn\nTransfer: 2 more`)
	})
}

func TestWaitOfALaterReleaseIsShownAsText(t *testing.T) {
	assert.ElementsMatch(t, health.Waits, slices.Collect(maps.Keys(waitWords)))
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"id":"a","role":"leader","leader":"a","backup":{"done":5},"peers":[{"id":"b","waits_for":"quota\u001b"},
				{"id":"c","snapshot":{"index":1,"done":1536,"total":4294967296,"bytes_per_second":512}}]}`)
		}))
		s.run("status", 0, `Sending to b +waits for quota\\x1b\nSending to c +1.5 KiB of 4.0 GiB, 512 B/s\nBackup +5 B so far, 0 B/s\n`)
	})
}
