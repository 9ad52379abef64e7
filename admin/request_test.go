package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAmbiguousRequestsAreRefused(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		for _, request := range []string{
			"POST /transfer to=a", `POST /transfer {"to":"a"}`, "POST /transfer?id=a", "POST /transfer?target=a", "POST /transfer?to=a&to=b",
			"POST /snapshot?id=b", "POST /backup?stale=perhaps", "DELETE /members/a?force=perhaps",
			"POST /transfer a", `POST /transfer "a"`, "POST /transfer?a", "POST /transfer target=a", "POST /transfer?to=a to=b", "POST /snapshot id=b",
			`POST /members?role=learner {"id":"a"}`, `POST /members {"id":"a","metadata":"zone-a"}`,
		} {
			assert.Contains(t, expect(t, s, 400, request), "want ", request)
		}
		expect(t, s, 400, "POST /transfer --x\r\nContent-Disposition: form-data; name=\"to\"\r\n\r\nb\r\n--x--\r\n",
			"Content-Type: multipart/form-data; boundary=x")
		expect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.ParseForm()
			s.ServeHTTP(w, r)
		}), 400, "POST /transfer to=b", "Content-Type: application/x-www-form-urlencoded")
		expect(t, s, 200, "POST /transfer?to=a&token=x {}")
		expect(t, s, 200, "POST /transfer?to=a \r\n")
		expect(t, s, 200, "POST /members \xff\xfe"+strings.Join(strings.Split(`{"id":"a"}`, ""), "\x00")+"\x00")
		expect(t, s, 200, "POST /members \ufeff{\"id\":\"a\"}\r\n")
		assert.Contains(t, expect(t, s, 200, "GET /readyz?noleader=0"), "leader")
		assert.Contains(t, expect(t, s, 404, "GET /nothing"), `{"error":`)
		assert.Contains(t, expect(t, s, 405, "GET /backup"), `takes POST, not GET","code":"wrong_method"}`)
		assert.Contains(t, expect(t, s, 403, "POST http://localhost/snapshot", "Origin: http://localhost:81"), "reverse proxy")
	})
}
