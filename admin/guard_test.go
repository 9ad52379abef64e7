package admin

import (
	"context"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestReadOnlyByDefault(t *testing.T) {
	withLeader(t, Options{}, func(t *testing.T, s servedNode) {
		for _, request := range []string{"POST /found", "POST /members", "DELETE /members/a", "POST /transfer", "POST /snapshot", "POST /backup", "POST /actions/x"} {
			assert.Contains(t, expect(t, s, 403, request), "AllowChanges")
		}
		expect(t, s, 405, "GET /backup")
		assert.JSONEq(t, `{"allow_changes":false,"actions":[]}`, expect(t, s, 200, "GET /options"))
		assert.Contains(t, expect(t, s, 200, "GET /metrics.json"), `"proposals_committed":1`)
	})
}

func TestOtherSitesAreRefused(t *testing.T) {
	ok := view(func(context.Context) any { return nil })
	h := Options{AllowChanges: true}.guard(ok)
	expect(t, h, 403, "POST http://localhost/", "Origin: http://other.test")
	expect(t, h, 403, "POST http://localhost/", "Sec-Fetch-Site: same-site")
	expect(t, h, 403, "POST http://rebound.test/", "Origin: http://rebound.test")
	expect(t, h, 200, "POST http://[::1]:81/", "Origin: http://[::1]:81")
	expect(t, h, 200, "POST http://db.test/")
	h = Options{AllowChanges: true, Authenticated: true, Hosts: []string{"DB.test"}}.guard(ok)
	expect(t, h, 200, "POST http://db.test:81/", "Origin: http://db.test:81")
	expect(t, h, 403, "GET http://rebound.test/")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/", nil))
	assert.Equal(t, "DENY", w.Header().Get("X-Frame-Options"))
}
