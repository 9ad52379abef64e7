package testenv

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// FreeAddresses returns addresses of this machine that nothing listens on. The ports lie below
// the ephemeral range, so a restarted node can reuse its address.
func FreeAddresses[ID ~string](t testing.TB, ids ...ID) map[ID]string {
	for range 1000 {
		addresses, first := map[ID]string{}, 20_000+rand.IntN(10_000)
		for i, id := range ids {
			address := fmt.Sprintf("127.0.0.1:%d", first+i)
			listener, err := net.Listen("tcp", address)
			if err != nil {
				break
			}
			listener.Close()
			addresses[id] = address
		}
		if len(addresses) == len(ids) {
			return addresses
		}
	}
	t.Fatal("no free ports")
	return nil
}
