package main

import (
	"encoding/base64"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// authorization returns the header for the credentials in the environment, or "" if there are none.
func (t *tool) authorization() string {
	if token := strings.TrimSpace(t.getenv("RAFTCTL_TOKEN")); token != "" {
		return "Bearer " + strings.TrimPrefix(token, "Bearer ")
	}
	if name, password, _ := strings.Cut(strings.TrimRight(t.getenv("RAFTCTL_USER"), "\r\n"), ":"); name+password != "" {
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
	}
	return ""
}

func (t *tool) authorize(out *http.Request) {
	if header := t.authorization(); header != "" {
		out.Header.Set("Authorization", header)
	}
}

// schemeFor returns the scheme of an address that was typed without one. The first request carries the
// credentials, so raftctl cannot try plain HTTP and see. It calls no other address than those that were typed.
func (t *tool) schemeFor(address string) string {
	u, err := url.Parse("//" + address)
	if err != nil || t.caCert != "" || t.cert != "" || (t.authorization() != "" || u.User != nil) && !isThisMachine(u.Hostname()) {
		return "https://"
	}
	return "http://"
}

// isThisMachine looks up no name, because the answer may differ by the time of the connection.
func isThisMachine(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return host == "" || strings.EqualFold(host, "localhost") || ip.IsLoopback() || ip.IsUnspecified()
}
