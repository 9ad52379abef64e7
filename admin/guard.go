package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/raft/raft/internal/ops/errcode"
)

// guard refuses what the options do not allow, and keeps other sites from framing or embedding the rest.
func (o Options) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Raft-Admin", "1") // distinguishes this handler from the application's own pages
		if o.MaxReadyLag > 0 {
			w.Header().Set("Raft-Max-Ready-Lag", fmt.Sprint(o.MaxReadyLag)) // so that raftctl agrees with /readyz
		}
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("X-Frame-Options", "DENY")
		err := o.check(r)
		if err == nil {
			next.ServeHTTP(w, r)
			return
		}
		if errors.Is(err, errNoToken) {
			w.Header().Set("WWW-Authenticate", `Basic realm="raft", charset="UTF-8"`) // a browser then asks for the password
		}
		writeError(w, r, err)
	})
}

var restorePaths = regexp.MustCompile(`^((/groups/\d+)?` + restorePath + `|/fleet/restore/[a-z]+)$`)

func (o Options) check(r *http.Request) error {
	own, _ := pathsOf(r)
	isChange := r.Method != http.MethodGet && r.Method != http.MethodHead // a backup is a POST too
	isProbe := !isChange && (own == "/healthz" || own == "/readyz")
	// Browsers send an Origin with every POST and DELETE. They send no password to a site that has rebound its name.
	mayBeRebound := isChange && r.Header.Get("Origin") != "" && o.Token == ""
	switch host := hostOf(r); {
	case (mayBeRebound || len(o.Hosts) > 0) && !isFixedHost(host) && !o.lists(host):
		return errcode.Forbidden.Errorf("the name %q is not in admin.Options.Hosts: add it, use an IP address, or have the reverse proxy pass the Host header on", host)
	case http.NewCrossOriginProtection().Check(r) != nil:
		return errcode.Forbidden.Errorf("cross-origin request from %q to %q: a reverse proxy must pass the Host header on with its port "+
			"(nginx: proxy_set_header Host $http_host)", r.Header.Get("Origin"), r.Host)
	case o.Token != "" && !isProbe && !hasToken(r, o.Token):
		return errNoToken
	case isChange && !o.AllowChanges && !restorePaths.MatchString(own): // those check their own option
		return errcode.ReadOnly.Errorf("this handler is read-only: the application must set admin.Options.AllowChanges")
	case isChange && o.Token == "" && !o.Authenticated:
		return o.checkLocal(r)
	default:
		return nil
	}
}

func hostOf(r *http.Request) string { return (&url.URL{Host: r.Host}).Hostname() }

// isFixedHost reports whether no site can point a host at an address of its choice.
func isFixedHost(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || strings.EqualFold(host, "localhost")
}

func (o Options) lists(host string) bool {
	return slices.ContainsFunc(o.Hosts, func(name string) bool { return strings.EqualFold(name, host) })
}
