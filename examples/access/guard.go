package access

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// probes are open to all, because an orchestrator has no token.
var probes = []string{"/readyz", "/raft/readyz", "/raft/healthz"}

// Guard passes on the requests that the rules allow, so an admin handler behind it may be Authenticated. names are the
// DNS names of the server, besides localhost.
//
// It also keeps other sites from using a visitor's browser. Any site can point its name at this server, and is then of
// the same origin (DNS rebinding). Its requests have no credentials, but they may come from loopback.
func (rules Rules) Guard(next http.Handler, names ...string) http.Handler {
	names = append([]string{"localhost"}, names...)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		_, err := netip.ParseAddr(host)
		isOwnHost := err == nil || host == "" || slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, host) })
		hasCertificate := r.TLS != nil && len(r.TLS.VerifiedChains) > 0
		switch {
		case (r.Method == http.MethodGet || r.Method == http.MethodHead) && slices.Contains(probes, r.URL.EscapedPath()):
			next.ServeHTTP(w, r)
		case isCrossOrigin(r):
			refuse(w, http.StatusForbidden, "requests for another site are refused")
		case rules.Token != "" && !hasToken(r, rules.Token):
			w.Header().Set("WWW-Authenticate", `Basic realm="raft"`)
			refuse(w, http.StatusUnauthorized, "send the token of -token-file, as a bearer token or as the password")
		case rules.Token == "" && !hasCertificate && !rules.plainText && !isLocal(r):
			refuse(w, http.StatusForbidden, "only clients on this machine are served: start the server with -token-file")
		case rules.Token == "" && !hasCertificate && !isOwnHost && (isFromBrowser(r) || !rules.plainText):
			refuse(w, http.StatusForbidden, fmt.Sprintf("the server does not know the name %q: use an IP address", host))
		default:
			r = r.Clone(r.Context())
			r.Header.Del("Origin") // it is checked, and an admin handler without Hosts would refuse the name
			next.ServeHTTP(w, r)
		}
	})
}

// isCrossOrigin judges a read with an Origin like a write. A link from another site has none.
func isCrossOrigin(r *http.Request) bool {
	asked := *r
	if r.Header.Get("Origin") != "" {
		asked.Method = http.MethodPost
	}
	return new(http.CrossOriginProtection).Check(&asked) != nil
}

// isFromBrowser is a good guess. In some browsers a page can leave all of this out of a read.
func isFromBrowser(r *http.Request) bool {
	return r.Header.Get("Origin")+r.Referer()+r.Header.Get("Accept-Language") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// isLocal is false at any sign of a proxy, as in package admin, because its client may be anywhere.
func isLocal(r *http.Request) bool {
	remote, _ := netip.ParseAddrPort(r.RemoteAddr)
	signs := []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "True-Client-Ip"}
	return remote.Addr().IsLoopback() && !slices.ContainsFunc(signs, func(name string) bool { return len(r.Header.Values(name)) > 0 })
}

// TokenOf returns the bearer token or the password of a request.
func TokenOf(r *http.Request) string {
	_, given, _ := r.BasicAuth()
	if scheme, rest, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		given = rest
	}
	return given
}

// hasToken takes the same time however much of the token is right.
func hasToken(r *http.Request, token string) bool {
	got, want := sha256.Sum256([]byte(TokenOf(r))), sha256.Sum256([]byte(token))
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1
}

func refuse(w http.ResponseWriter, status int, reason string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"outcome": "not_accepted", "error": reason}) // fails only if the client has left
}
