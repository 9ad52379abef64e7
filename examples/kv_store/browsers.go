package main

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// guardBrowsers lets browsers make changes only at an IP address, at localhost or under one of the given
// names. Any site can point a name at this server, and is then of the same origin (DNS rebinding).
//
// An application that is always reached under known names sets admin.Options.Hosts instead. That would
// refuse other names for reads and for raftctl too.
func guardBrowsers(names []string, next http.Handler) http.Handler {
	names = append([]string{"localhost"}, names...)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isChange := r.Method != http.MethodGet && r.Method != http.MethodHead
		if !isChange || r.Header.Get("Origin") == "" { // browsers send it with every change
			next.ServeHTTP(w, r)
			return
		}
		host := (&url.URL{Host: r.Host}).Hostname()
		matches := func(name string) bool { return strings.EqualFold(name, host) }
		if _, err := netip.ParseAddr(host); err != nil && !slices.ContainsFunc(names, matches) {
			refuse(w, http.StatusForbidden, fmt.Errorf("browsers cannot make changes under the name %q: add it to -hosts, or use an IP address", host))
			return
		}
		if new(http.CrossOriginProtection).Check(r) == nil { // otherwise next refuses it
			r = r.Clone(r.Context())
			r.Header.Del("Origin") // the admin handler has no Hosts, and would refuse the name
		}
		next.ServeHTTP(w, r)
	})
}
