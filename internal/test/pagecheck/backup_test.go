package pagecheck

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestBackupWithoutALeaderMayBeOld(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	b := c.open("db-2")
	c.network.Isolate("db-2")
	b.awaitHeadline("Down", "")
	b.awaitText(card("db-2")+" .readiness", "Not ready · leader")
	b.click(button("backup"))
	b.awaitText("#notice.warning", "It may be old: db-2 knows no leader")
	b.awaitBackup()
	b.screenshot("backup-old")
}

func TestBackupOfADivergedMemberAsksFirst(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(config *raft.Config) { config.CompareInterval = time.Second })
	b := c.open("db-2")
	require.NoError(t, c.journals["db-2"].Restore([]byte("wrong")))
	c.propose("x")
	b.awaitHeadline("Degraded", "")
	b.awaitText(card("db-2")+" .readiness", "differs")
	b.expectFailedRequests()
	require.Contains(t, b.clickAndAnswer(button("backup"), false), "db-2 has a state that differs")
	b.awaitCancelled("backup")
	b.requireNoDownload()
	b.clickAndAnswer(button("backup"), true)
	b.awaitText("#notice.warning", "Its state differs")
	_, content := b.awaitBackup()
	require.Contains(t, content, "wrong")
	b.screenshot("backup-diverged")
}

func TestBackupOfALaggingMemberAsksFirst(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	b := c.open("db-2")
	c.journals["db-2"].delay.Lock()
	resume := sync.OnceFunc(c.journals["db-2"].delay.Unlock)
	defer resume()
	c.propose("x")
	b.expectFailedRequests()
	require.Contains(t, b.clickAndAnswer(button("backup"), true), "acknowledged writes may be missing")
	b.requireNoDownload()
	resume()
	b.awaitBackup()
}

func TestBrokenDownloadIsNotSaved(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	c.propose(strings.Repeat("x", 600<<10)) // three parts
	type proxy func(w http.ResponseWriter, backup []byte)
	handler, next := c.handler("db-1"), make(chan proxy, 1)
	b := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/backup" {
			handler.ServeHTTP(w, r)
			return
		}
		answer := httptest.NewRecorder()
		handler.ServeHTTP(answer, r)
		maps.Copy(w.Header(), answer.Header())
		(<-next)(w, answer.Body.Bytes())
	}))
	b.expectFailedRequests()
	for _, broken := range []proxy{
		func(w http.ResponseWriter, backup []byte) { w.Write(backup[:300<<10]); panic(http.ErrAbortHandler) },
		func(w http.ResponseWriter, backup []byte) { w.Write(backup[:300<<10]) },
		func(w http.ResponseWriter, backup []byte) { w.Write(backup[:len(backup)-12]) },
		func(w http.ResponseWriter, _ []byte) { w.Write([]byte("<p>Please log in.")) },
		func(http.ResponseWriter, []byte) {},
	} {
		next <- broken
		b.click(button("backup"))
		b.awaitText("#notice.failed", "was interrupted, and nothing was saved")
	}
	next <- func(w http.ResponseWriter, backup []byte) { w.Write(backup) }
	b.click(button("backup"))
	b.awaitBackup()
	b.requireNoDownload()
}
