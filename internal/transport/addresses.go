package transport

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// Checks of addresses. Only TCP knows what its addresses look like, unless it has the user's dialer.

// dialsAddresses reports whether TCP dials the addresses by itself.
func (t *Transport) dialsAddresses() bool { return t.TCP() != nil && !t.TCP().options.HasDialer }

// mayTranslate reports whether a wrapper seems to have its own form of addresses, because none of them
// can be dialed as it is.
func (t *Transport) mayTranslate(address string, others []string) bool {
	return !t.parts.IsBareTCP && !isDialable(address) && !slices.ContainsFunc(others, isDialable)
}

// CheckAddress reports why a transport cannot dial a member's address, or why the members at the
// other addresses cannot.
func (t *Transport) CheckAddress(address string, others []string) error {
	if !t.dialsAddresses() || t.mayTranslate(address, others) {
		return nil
	}
	_, _, isHostPort := splitAddress(address)
	isAlone := !slices.ContainsFunc(others, func(other string) bool { return other != address })
	if !isHostPort || !isAlone && !isDialable(address) { // a sole member is never dialed, and may listen on port 0
		return fmt.Errorf("address %q cannot be dialed: want host:port", address)
	}
	for _, other := range others {
		for _, pair := range [][2]string{{address, other}, {other, address}} {
			if isWildcard(pair[0]) && !isThisHost(pair[1]) {
				return fmt.Errorf("the member at %q cannot dial address %q, which names no host: want the host that others reach", pair[1], pair[0])
			}
		}
	}
	return nil
}

// splitAddress splits "host:port". The port may be the name of a service.
func splitAddress(address string) (host string, port int, ok bool) {
	host, service, malformed := net.SplitHostPort(address)
	port, unknown := net.LookupPort("tcp", service)
	return host, port, malformed == nil && service != "" && unknown == nil
}

// Resolvers accept more than DNS does, such as "db_1", "127.1" and letters beyond ASCII.
var (
	hostName    = regexp.MustCompile(`^([-\w\pL\pM\pN]+\.?)*$`)
	fourNumbers = regexp.MustCompile(`^((0|[1-9]\d*)(\.|$)){4,}$`) // meant as an IPv4 address
)

// isDialable reports whether an address has a fixed port, and a host that can exist. It looks up no host.
func isDialable(address string) bool {
	host, port, ok := splitAddress(address)
	_, notIP := netip.ParseAddr(host)
	return ok && port != 0 && (notIP == nil || hostName.MatchString(host) && !fourNumbers.MatchString(host))
}

// isWildcard reports whether an address names no host. A node can listen there, but dialing it
// reaches the local machine.
func isWildcard(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return err == nil && (host == "" || ip.Unmap().IsUnspecified())
}

// IsSpecific reports whether an address leaves neither the host nor the port open.
func IsSpecific(address string) bool {
	return !isWildcard(address) && !strings.HasSuffix(address, ":0")
}

// isThisHost reports whether dialing an address reaches the local machine.
func isThisHost(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return isWildcard(address) || host == "localhost" || ip.Unmap().IsLoopback()
}

// ListenWarning returns where a serving node listens, and why members may not reach it, if so.
// others are the addresses of the other members.
func (t *Transport) ListenWarning(address string, others []string) (listening, because string) {
	if !t.dialsAddresses() || t.TCP().Connections.Addr() == nil || t.mayTranslate(address, others) { // a wrapper may serve in another way
		return "", ""
	}
	listening = t.TCP().Connections.Addr().String()
	if len(others) > 0 && !isDialable(address) {
		return listening, fmt.Sprintf("other members cannot dial its address %q: restart it with a host and a fixed port that they reach", address)
	}
	if isWildcard(address) {
		return listening, fmt.Sprintf("its address %q names no host: members on other machines cannot reach it", address)
	}
	if !isThisHost(listening) || isWildcard(listening) {
		return "", ""
	}
	if len(others) == 0 && !isThisHost(address) {
		return listening, fmt.Sprintf("its address %q resolves to loopback: members on other machines cannot reach it", address)
	}
	for _, other := range others {
		if !isThisHost(other) {
			return listening, fmt.Sprintf("its address %q resolves to loopback, and another member is at %q", address, other)
		}
	}
	return "", ""
}
