package sockets

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupTimeout outlasts two dead name servers, for each of which resolv.conf waits 5 s by default.
	lookupTimeout = 30 * time.Second

	// freshWait is how long an attempt waits for an answer if it has an earlier one.
	freshWait = 50 * time.Millisecond

	maxHosts = 4096
)

// Resolver looks up hosts for attempts that may have less time than a lookup takes. A lookup outlives
// its attempt, and the last answer serves while the name service is slow or fails.
type Resolver struct {
	lookupHost func(ctx context.Context, host string) ([]netip.Addr, error)
	ctx        context.Context // ends with Close
	cancel     context.CancelFunc
	lookups    sync.WaitGroup

	mu    sync.Mutex // guards hosts and their fields
	hosts map[string]*host
}

type host struct {
	addresses []netip.Addr  // of the last lookup that was answered
	err       error         // of the last lookup
	pending   chan struct{} // closed when the lookup under way ends; nil: there is none
}

// NewResolver returns a resolver that asks the system.
func NewResolver() *Resolver {
	r := &Resolver{lookupHost: lookupHost, hosts: map[string]*host{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close ends the lookups under way. No attempt may run during or after it.
func (r *Resolver) Close() {
	r.cancel()
	r.lookups.Wait()
}

// Lookup returns the addresses of a host.
func (r *Resolver) Lookup(ctx context.Context, name string) ([]netip.Addr, error) {
	h, ended, isKnown := r.refresh(name)
	var timeout <-chan time.Time
	if wait := freshWait; isKnown {
		if deadline, ok := ctx.Deadline(); ok {
			wait = min(wait, time.Until(deadline)/4)
		}
		timeout = time.After(wait)
	}
	select {
	case <-ended:
	case <-timeout:
	case <-ctx.Done():
		return nil, fmt.Errorf("the name service has not answered for %s yet: %w", name, ctx.Err())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(h.addresses) == 0 {
		return nil, h.err
	}
	return h.addresses, nil
}

// refresh starts a lookup, unless one is under way.
func (r *Resolver) refresh(name string) (h *host, ended <-chan struct{}, isKnown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if h = r.hosts[name]; h == nil {
		if len(r.hosts) == maxHosts {
			clear(r.hosts)
		}
		h = new(host)
		r.hosts[name] = h
	}
	if h.pending == nil {
		h.pending = make(chan struct{})
		r.lookups.Go(func() { r.run(name, h) })
	}
	return h, h.pending, len(h.addresses) > 0
}

func (r *Resolver) run(name string, h *host) {
	ctx, cancel := context.WithTimeout(r.ctx, lookupTimeout)
	defer cancel()
	addresses, err := r.lookupHost(ctx, name)
	r.mu.Lock()
	defer r.mu.Unlock()
	// That a name does not exist is an answer. Its old address may belong to another machine by now.
	if answer, ok := errors.AsType[*net.DNSError](err); err == nil || ok && answer.IsNotFound {
		h.addresses = addresses
	}
	h.err = err
	close(h.pending)
	h.pending = nil
}
