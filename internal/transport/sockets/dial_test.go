package sockets

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeNetwork is a network in which some addresses answer, some refuse, and all others are silent.
type fakeNetwork struct {
	found   []netip.Addr
	answers map[string]time.Duration // after how long
	refuse  []string

	mu    sync.Mutex
	tried []string
	open  int
}

type countedConn struct {
	net.Conn
	network *fakeNetwork
}

func (c countedConn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.network.open--
	return nil
}

var errRefusedByHost = errors.New("refused")

func (h *fakeNetwork) lookup(_ context.Context, host string) ([]netip.Addr, error) {
	if host != "node" {
		return nil, &net.DNSError{Err: "no such host", Name: host}
	}
	return h.found, nil
}

func (h *fakeNetwork) dial(ctx context.Context, _, address string) (net.Conn, error) {
	h.mu.Lock()
	h.tried = append(h.tried, address)
	h.mu.Unlock()
	if slices.Contains(h.refuse, address) {
		return nil, errRefusedByHost
	}
	after, ok := h.answers[address]
	if !ok {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	time.Sleep(after) // a dial may succeed after it was cancelled
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open++
	return countedConn{network: h}, nil
}

func addressesOf(ips ...string) (all []netip.Addr) {
	for _, ip := range ips {
		all = append(all, netip.MustParseAddr(ip))
	}
	return all
}

func TestSilentAddressLeavesTimeForTheOthers(t *testing.T) {
	const v4, v6 = "192.0.2.1:7", "[2001:db8::1]:7"
	for name, test := range map[string]struct {
		network *fakeNetwork
		tried   []string
		within  time.Duration
	}{
		"IPv6 is silent": {
			&fakeNetwork{found: addressesOf("2001:db8::1", "2001:db8::2", "192.0.2.1"), answers: map[string]time.Duration{v4: 0}},
			[]string{v6, v4}, 25 * time.Millisecond,
		},
		"the first of several is silent": {
			&fakeNetwork{found: addressesOf("192.0.2.9", "::ffff:192.0.2.1"), answers: map[string]time.Duration{v4: 0}},
			[]string{"192.0.2.9:7", v4}, 34 * time.Millisecond,
		},
		"the first refuses": {
			&fakeNetwork{found: addressesOf("2001:db8::1", "192.0.2.1"), refuse: []string{v6}, answers: map[string]time.Duration{v4: 0}},
			[]string{v6, v4}, 0,
		},
		"the first is slow, and there first": {
			&fakeNetwork{
				found:   addressesOf("2001:db8::1", "192.0.2.1"),
				answers: map[string]time.Duration{v6: 40 * time.Millisecond, v4: 20 * time.Millisecond},
			},
			[]string{v6, v4}, 54 * time.Millisecond,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				began := time.Now()
				conn, err := Dialer{test.network.lookup, test.network.dial}.Connect(ctx, "node:7")
				require.NoError(t, err)
				require.LessOrEqual(t, time.Since(began), test.within)
				require.Equal(t, test.tried, test.network.tried)
				require.Equal(t, 1, test.network.open)
				conn.Close()
			})
		})
	}
}

func TestHostThatCannotBeReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := fakeNetwork{found: addressesOf("192.0.2.1", "192.0.2.2"), refuse: []string{"192.0.2.2:7"}}
		d := Dialer{h.lookup, h.dial}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := d.Connect(ctx, "node:7")
		require.ErrorIs(t, err, errRefusedByHost)
		require.ErrorIs(t, ctx.Err(), context.DeadlineExceeded, "the silent one has all the time")
		_, err = d.Connect(t.Context(), "nobody:7")
		require.ErrorContains(t, err, "no such host")

		h.refuse, h.tried = []string{"192.0.2.7:7", ":7"}, nil
		for _, address := range h.refuse {
			_, err = d.Connect(t.Context(), address)
			require.ErrorIs(t, err, errRefusedByHost)
		}
		require.Equal(t, h.refuse, h.tried, "there is nothing to look up")
	})
}

// A link-local address, as from multicast DNS, keeps its zone.
func TestLookupKeepsTheZone(t *testing.T) {
	for _, host := range []string{"fe80::1%lo", "192.0.2.1"} {
		found, err := NewDialer(NewResolver()).lookup(t.Context(), host)
		require.NoError(t, err)
		require.Equal(t, addressesOf(host), found)
	}
}
