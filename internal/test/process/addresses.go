package process

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
)

// These ports lie below those of outgoing connections, and above those of other tests.
const firstPort, ports = 30_000, 2_768

// forking keeps the probe of a port apart from starts, because a starting process briefly holds a copy of each socket.
var forking sync.RWMutex

// Address returns an address of this machine on which nothing listens. It belongs to the test, also while its process is down.
func Address(t testing.TB) string {
	forking.Lock()
	defer forking.Unlock()
	for _, offset := range rand.Perm(ports) {
		address := fmt.Sprint("127.0.0.1:", firstPort+offset)
		claim, err := net.ListenPacket("udp", address) // keeps other tests away, also those of other binaries
		if err != nil {
			continue
		}
		if probe, err := net.Listen("tcp", address); err == nil && probe.Close() == nil {
			t.Cleanup(func() { claim.Close() })
			return address
		}
		claim.Close()
	}
	t.Fatal("no free port")
	return ""
}
