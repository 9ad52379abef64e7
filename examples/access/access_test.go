package access

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// parse gives each flag a file with the text that follows it.
func parse(t *testing.T, flagsAndTexts ...string) (rules Rules, err error) {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	rules.AddRaftFlags(flags)
	rules.AddHTTPFlags(flags)
	for i := 1; i < len(flagsAndTexts); i += 2 {
		name := filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(name, []byte(flagsAndTexts[i]), 0o600))
		flagsAndTexts[i] = name
	}
	err = flags.Parse(flagsAndTexts)
	return rules, err
}

func TestFilesCountWithoutTheirLineEnds(t *testing.T) {
	rules, err := parse(t, "-key-file", "first\n", "-key-file", "\ufeff second \r\n\r\n", "-key-file", "\xff\xfea\x00b\x00\r\x00\n\x00", "-token-file", "token\r\n")
	require.NoError(t, err)
	assert.Equal(t, Rules{Token: "token", keys: [][]byte{[]byte("first"), []byte("second"), []byte("ab")}}, rules)

	for _, bad := range [][]string{{"-key-file", ""}, {"-key-file", "a\x00b\x00"}, {"-key-file", "two\nkeys"}, {"-token-file", " \n"}, {"-token-file", "two\nlines"}} {
		_, err := parse(t, bad...)
		assert.ErrorContains(t, err, "raftctl keygen")
	}
}

func TestGuard(t *testing.T) {
	const near, far = "127.0.0.1:1", "192.0.2.1:1"
	all := [...]Rules{{}, {keys: [][]byte{{1}}}, {plainText: true}, {Token: "secret"}, {Token: "secret", plainText: true}}
	for _, c := range []struct {
		remote, request, header string
		want                    [len(all)]int
	}{
		{near, "PUT http://127.0.0.1/kv/k", "", [...]int{200, 200, 200, 401, 401}},
		{near, "PUT http://OWN.test/kv/k", "Origin: http://OWN.test", [...]int{200, 200, 200, 401, 401}},
		{near, "GET http://localhost/raft/", "Sec-Fetch-Site: cross-site", [...]int{200, 200, 200, 401, 401}},
		{near, "GET http://localhost/kv/k", "Via: 1.1 proxy", [...]int{403, 403, 200, 401, 401}},
		{near, "GET http://localhost/kv/k", "X-Forwarded-For: 192.0.2.1", [...]int{403, 403, 200, 401, 401}},
		{far, "GET http://localhost/kv/k", "", [...]int{403, 403, 200, 401, 401}},
		{far, "GET http://other.test/kv/k", "", [...]int{403, 403, 200, 401, 401}},
		{far, "GET http://other.test/kv/k", "Authorization: Bearer secret", [...]int{403, 403, 200, 200, 200}},
		{far, "GET http://other.test/kv/k", "Authorization: Basic OnNlY3JldA==", [...]int{403, 403, 200, 200, 200}},
		{far, "GET http://other.test/kv/k", "Authorization: Bearer secre", [...]int{403, 403, 200, 401, 401}},
		{far, "GET http://other.test/raft/readyz", "", [...]int{200, 200, 200, 200, 200}},
		{far, "POST http://localhost/raft/readyz", "", [...]int{403, 403, 200, 401, 401}},
		{far, "PUT https://other.test/kv/k", "", [...]int{200, 200, 200, 401, 401}}, // with a client certificate
		{near, "PUT http://localhost/kv/k", "Origin: http://other.test", [...]int{403, 403, 403, 403, 403}},
		{near, "GET http://localhost/kv/k", "Origin: http://other.test", [...]int{403, 403, 403, 403, 403}},
		{near, "PUT http://rebound.test/kv/k", "Origin: http://rebound.test", [...]int{403, 403, 403, 401, 401}},
		{near, "GET http://rebound.test/kv/k", "User-Agent: Mozilla/5.0", [...]int{403, 403, 403, 401, 401}},
	} {
		var got [len(all)]int
		for i, rules := range all {
			method, target, _ := strings.Cut(c.request, " ")
			r, w := httptest.NewRequest(method, target, nil), httptest.NewRecorder()
			r.RemoteAddr = c.remote
			if name, value, ok := strings.Cut(c.header, ": "); ok {
				r.Header.Set(name, value)
			}
			if r.TLS != nil {
				r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{}}}}
			}
			rules.Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), "own.test").ServeHTTP(w, r)
			got[i] = w.Code
		}
		assert.Equal(t, c.want, got, "%s from %s, %s", c.request, c.remote, c.header)
	}
}
