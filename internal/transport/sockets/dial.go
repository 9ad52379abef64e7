// Package sockets connects to hosts, and writes to sockets without waiting.
package sockets

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

// fallbackDelay is the longest head start of an address before the next one is tried in parallel. The
// value is that of [net.Dialer]. That dialer does not suit short timeouts, because it gives each address 2
// seconds or more, and always waits this long for IPv6.
const fallbackDelay = 300 * time.Millisecond

// Dialer connects to whichever address of a host answers first.
type Dialer struct {
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
}

// NewDialer returns a dialer that looks up hosts with names.
func NewDialer(names *Resolver) Dialer {
	return Dialer{names.Lookup, new(net.Dialer).DialContext}
}

// lookupHost returns the addresses of a host with their zones, which LookupNetIP leaves out.
func lookupHost(ctx context.Context, host string) (addresses []netip.Addr, err error) {
	found, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	for _, address := range found {
		ip, _ := netip.AddrFromSlice(address.IP)
		addresses = append(addresses, ip.Unmap().WithZone(address.Zone))
	}
	return addresses, err
}

// Connect connects to "host:port".
func (d Dialer) Connect(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return d.dial(ctx, "tcp", address)
	}
	found, err := d.lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	var addresses []string
	for _, ip := range interleaveFamilies(found) {
		addresses = append(addresses, net.JoinHostPort(ip.String(), port))
	}
	return d.race(ctx, addresses)
}

// interleaveFamilies alternates between IPv4 and IPv6 addresses, and keeps the order within each family.
func interleaveFamilies(found []netip.Addr) []netip.Addr {
	var first, second, all []netip.Addr
	for _, ip := range found {
		if ip = ip.Unmap(); ip.Is4() == found[0].Unmap().Is4() {
			first = append(first, ip)
		} else {
			second = append(second, ip)
		}
	}
	for i := range max(len(first), len(second)) {
		all = append(all, first[min(i, len(first)):min(i+1, len(first))]...)
		all = append(all, second[min(i, len(second)):min(i+1, len(second))]...)
	}
	return all
}

// race dials the addresses in order, and returns the first connection. Each attempt starts when an earlier
// one has failed or has used its share of the time. Earlier attempts keep running.
func (d Dialer) race(ctx context.Context, addresses []string) (net.Conn, error) {
	type attempt struct {
		conn net.Conn
		err  error
	}
	var running sync.WaitGroup
	attempts := make(chan attempt, len(addresses))
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		running.Wait()
		close(attempts)
		for late := range attempts {
			if late.err == nil {
				late.conn.Close()
			}
		}
	}()
	share := fallbackDelay
	if deadline, ok := ctx.Deadline(); ok {
		share = min(share, time.Until(deadline)/time.Duration(len(addresses)+1)) // the last one needs some, too
	}
	next := time.NewTimer(0)
	defer next.Stop()
	var failure error
	for failed := 0; failed < cap(attempts); {
		select {
		case <-next.C:
			if len(addresses) == 0 {
				continue
			}
			address := addresses[0]
			addresses = addresses[1:]
			running.Go(func() {
				conn, err := d.dial(ctx, "tcp", address)
				attempts <- attempt{conn, err}
			})
			next.Reset(share)
		case a := <-attempts:
			if a.err == nil {
				return a.conn, nil
			}
			failed++
			if failure == nil {
				failure = a.err
			} else { // the addresses of a name may fail in different ways
				failure = fmt.Errorf("%w; %w", failure, a.err)
			}
			next.Reset(0)
		}
	}
	return nil, failure
}
