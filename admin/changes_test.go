package admin

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestFailedChangesSayWhy(t *testing.T) {
	fail := func(_ context.Context, id raft.NodeID) error { return errors.New("not " + string(id)) }
	actions := []Action{{Name: "cut off", ForMember: true, Do: fail}, {Name: "nil"}}
	withLeader(t, Options{AllowChanges: true, Actions: actions}, func(t *testing.T, s servedNode) {
		for _, body := range []string{"", "{}", `{"id":"a","address":"a:1","rol":1}`, `{"id":"a","address":"a:1"}{}`} {
			expect(t, s, 400, "POST /members "+body)
		}
		expect(t, s, 413, "POST /members "+strings.Repeat(" ", maxBodyBytes)+`{"id":"a","address":"a:1"}`)
		expect(t, s, 404, "DELETE /members/b")
		assert.Contains(t, expect(t, s, 400, "POST /transfer?to=b;"), "semicolon")
		expect(t, s, 404, "POST /actions/nil")
		expect(t, s, 400, "POST /actions/cut%20off")
		assert.JSONEq(t, `{"error":"not b","code":"internal"}`, expect(t, s, 500, "POST /actions/cut%20off?member=b"))
	})
}

func TestChangeOutlastsTheWriteTimeout(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		client := pipeClient(t, &http.Server{Handler: s, ReadTimeout: time.Second, WriteTimeout: time.Second})
		response, err := client.Post("http://pipe:1/members", "", strings.NewReader(`{"id":"b","address":"b:1"}`))
		require.NoError(t, err)
		defer response.Body.Close()
		assert.Equal(t, http.StatusConflict, response.StatusCode)
	})
}
