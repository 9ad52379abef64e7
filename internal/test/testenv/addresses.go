package testenv

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

// FreeAddresses returns addresses of this machine with consecutive ports that nothing listens on. While this process runs, no other
// call gets them, in any process. The ports lie below the ephemeral range, so a restarted node can reuse its address.
func FreeAddresses[ID ~string](ids ...ID) map[ID]string {
	for range 1000 {
		addresses, first := map[ID]string{}, 10_000+rand.IntN(20_000)
		for i, id := range ids {
			if !claim(first + i) {
				break
			}
			addresses[id] = fmt.Sprintf("127.0.0.1:%d", first+i)
		}
		if len(addresses) == len(ids) {
			return addresses
		}
	}
	panic("no free ports")
}

// claims keeps the garbage collector from closing the sockets of [claim].
var claims sync.Map

// claim takes the UDP port of a number as a lock on the TCP port, and reports whether that is free.
func claim(port int) bool {
	lock, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err != nil {
		return false
	}
	claims.Store(port, lock)
	// The probe does not listen. A process that another test starts meanwhile has a copy of it for a moment, which would block the port.
	probe, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return false
	}
	defer syscall.Close(probe)
	return syscall.SetsockoptInt(probe, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) == nil &&
		syscall.Bind(probe, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}) == nil
}
