package main

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// variable returns a value of the environment. One that was filled from a file may begin with its byte order mark.
func (t *tool) variable(name string) string { return strings.TrimPrefix(t.getenv(name), "\ufeff") }

// checkEnvironment refuses values from files in UTF-16. They cannot be decoded, because the shell has dropped their zeros.
func (t *tool) checkEnvironment(c *command) error {
	if !c.online {
		return nil
	}
	for _, name := range []string{"RAFTCTL_ADDR", "RAFTCTL_TOKEN", "RAFTCTL_USER"} {
		if value := t.getenv(name); strings.HasPrefix(value, "\xff\xfe") || strings.HasPrefix(value, "\xfe\xff") {
			return fmt.Errorf("$%s begins with the mark of UTF-16: save the file that it comes from as UTF-8", name)
		}
	}
	return nil
}

// authorization returns the header for the credentials in the environment, or "" if there are none.
func (t *tool) authorization() string {
	if token := strings.TrimSpace(t.variable("RAFTCTL_TOKEN")); token != "" {
		return "Bearer " + strings.TrimPrefix(token, "Bearer ")
	}
	if name, password, _ := strings.Cut(strings.TrimRight(t.variable("RAFTCTL_USER"), "\r\n"), ":"); name+password != "" {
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
