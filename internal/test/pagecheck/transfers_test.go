package pagecheck

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

func TestPagesShowAStreamedStateAndItsRestore(t *testing.T) {
	moves := testhosts.StartMoves(t, raft.Config{ElectionTimeout: 2 * time.Second}, 6)
	b := open(t, serve(t, admin.HostHandler(moves.ByID["a"], admin.Options{}).ServeHTTP))
	b.awaitHeadline("Healthy", "6 of 6")
	require.NotEmpty(t, b.eval(`$("#moves").hidden`))
	moves.Add(6, "b")
	b.await(`/^6sends to b[\d.,]+\s.iB so far, .*B.sthe leader's state machine or disk$/.test($("#transfers").textContent)`)
	moves.Add(6, "c")
	for group := range raft.GroupID(5) {
		moves.Add(group+1, "b")
	}
	b.awaitText("#moving", "7 snapshot transfers")
	b.awaitText("#transfers tr:last-child", "6sends to c–its turn")
	b.checkLayouts("host-transfers")

	b.follow(`$("#transfers tr:last-child a").click()`)
	b.awaitText(card("b")+" .transfers", "B/s, waits for the leader's state machine or disk")
	b.awaitText(card("c")+" .transfers", "needs a snapshot, waits for its turn")
	require.Empty(t, b.eval(`$("progress") || /NaN|undefined|%/.test(document.body.innerText)`))
	b.checkLayouts("stream")

	close(moves.Streams)
	b.awaitText(card("b")+" .transfers", "restores a snapshot: 1\u00a0MiB of 2\u00a0MiB")
	require.Equal(t, "0.5", b.eval(`$("`+card("b")+` progress").value`))
	b.screenshot("restore")
	close(moves.Restores)
	b.awaitHeadline("Healthy", "3 of 3")
	b.follow(`$("#way a").click()`)
	b.await(`$("#legend")?.textContent && $("#moves").hidden`)
}

func TestWaitOfALaterReleaseIsShownAsText(t *testing.T) {
	t.Parallel()
	b := newTab(t, serveAnswers(t, map[string]string{
		"/options": `{}`,
		"/summary": `{"state":"degraded","headline":"","advice":"","members":[
			{"member":{"id":"a","role":"voter"},"status":{"id":"a","role":"leader","term":2,
			"snapshot_index":0,"applied_index":1,"commit_index":1,"durable_index":1,"last_index":1,
			"members":[{"id":"a","role":"voter"},{"id":"b","role":"voter"}],"peers":[{"id":"b","last_contact_ns":0,"waits_for":"@"}]}},
			{"member":{"id":"b","role":"voter"},"error":"no answer"}]}`,
	}))
	b.expectFailedRequests()
	b.load()
	b.awaitText(card("b")+" .transfers", "needs a snapshot, waits for "+shownMarkup)
}
