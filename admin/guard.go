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
		if err := o.check(r); err != nil {
			writeError(w, http.StatusForbidden, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

var restorePaths = regexp.MustCompile(`^(/groups/\d+)?` + restorePath + `$`)

func (o Options) check(r *http.Request) error {
	isChange := r.Method != http.MethodGet && r.Method != http.MethodHead
	if own, _ := pathsOf(r); isChange && !o.AllowChanges && !restorePaths.MatchString(own) { // serveRestore checks its own option
		return errors.New("this handler is read-only: the application must set admin.Options.AllowChanges")
	}
	isBrowserChange := isChange && r.Header.Get("Origin") != "" // browsers send it with every POST and DELETE
	host := (&url.URL{Host: r.Host}).Hostname()
	if (isBrowserChange || len(o.Hosts) > 0) && !o.isOwnHost(host) {
		return fmt.Errorf("the name %q is not in admin.Options.Hosts: add it, use an IP address, or have the reverse proxy pass the Host header on", host)
	}
	if http.NewCrossOriginProtection().Check(r) != nil {
		return fmt.Errorf("cross-origin request from %q to %q: a reverse proxy must pass the Host header on with its port "+
			"(nginx: proxy_set_header Host $http_host)", r.Header.Get("Origin"), r.Host)
	}
	return nil
}

func (o Options) isOwnHost(host string) bool {
	_, err := netip.ParseAddr(host)
	matches := func(name string) bool { return strings.EqualFold(name, host) }
	return err == nil || matches("localhost") || slices.ContainsFunc(o.Hosts, matches)
}
