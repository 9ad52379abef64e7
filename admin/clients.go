package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/raft/raft/internal/ops/errcode"
)

var errNoToken = errcode.Unauthorized.Errorf("the token is missing or wrong: send admin.Options.Token as a bearer token or as the password")

// hasToken compares digests, so that its duration does not even show the length of the token.
func hasToken(r *http.Request, token string) bool {
	_, given, _ := r.BasicAuth()
	if scheme, rest, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		given = rest
	}
	given = strings.TrimSpace(given)
	got, want := sha256.Sum256([]byte(given)), sha256.Sum256([]byte(strings.TrimSpace(token)))
	return given != "" && subtle.ConstantTimeCompare(got[:], want[:]) == 1
}

// proxyHeaders show that a request was passed on. Their values prove nothing, because any client can write them.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "True-Client-Ip"}

// checkLocal returns an error unless a request comes from this machine. A proxy on this machine connects from
// loopback for clients anywhere, so any sign of one counts against the request.
func (o Options) checkLocal(r *http.Request) error {
	var origin string
	_, isUnix := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
	remote, _ := netip.ParseAddrPort(r.RemoteAddr) // anything else is not loopback
	proxied := slices.IndexFunc(proxyHeaders, func(name string) bool { return len(r.Header.Values(name)) > 0 })
	switch host := hostOf(r); {
	case !isUnix && !remote.Addr().IsLoopback():
		origin = fmt.Sprintf("from %q", r.RemoteAddr)
	case proxied >= 0:
		origin = "through a proxy, as its header " + proxyHeaders[proxied] + " shows"
	case o.lists(host) && !isFixedHost(host):
		origin = fmt.Sprintf("under the public name %q", host)
	default:
		return nil
	}
	return errcode.Forbidden.Errorf("changes and backups are only for clients on loopback, and this request comes %s: "+
		"the application must set admin.Options.Token, or Authenticated if it authenticates clients itself", origin)
}
