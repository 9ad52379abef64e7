package transport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/rpc"
)

// Package rpc keeps plain text on loopback, by the address of each socket. The checks here foresee its refusals, so
// that the call which brings an address fails, and before anything is stored.

// CheckStart returns an error that matches ErrConfig if a node or a host cannot work with the options of its
// transport. members are those that its storage lists, unless peers has a newer address. A name that does not resolve within the timeout passes.
func (t *Transport) CheckStart(ctx context.Context, id proto.NodeID, address string, peers map[proto.NodeID]string, members []proto.Member) error {
	all := map[proto.NodeID]string{}
	for _, m := range members {
		all[m.ID] = m.Address
	}
	maps.Copy(all, peers)
	switch {
	case t.TCP() == nil:
		return nil
	case !t.parts.IsBareTCP: // a wrapper may pass on other addresses, so only those count that the TCP was made with
		address, all = "", nil
	}
	if err := t.TCP().checkStart(ctx, id, address, all); err != nil {
		return fmt.Errorf("%w of node %q: %w", proto.ErrConfig, id, err)
	}
	return nil
}

func (t *TCP) checkStart(ctx context.Context, id proto.NodeID, address string, peers map[proto.NodeID]string) error {
	if err := t.options.Check(); err != nil || !t.options.IsLoopbackOnly() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, t.options.Timeout)
	defer cancel()
	address = cmp.Or(t.options.ListenAddress, address)
	if t.options.Listener == nil && address != "" && (isWildcard(address) || t.leadsBeyondLoopback(ctx, address)) {
		return fmt.Errorf("it would listen on %q, and %w", address, rpc.ErrBeyondLoopback)
	}
	for _, peers := range []map[proto.NodeID]string{peers, t.firstPeers} {
		for _, peer := range proto.SortedKeys(peers) {
			if peer != id && !t.options.HasDialer && t.leadsBeyondLoopback(ctx, peers[peer]) {
				return beyondLoopback(peers[peer])
			}
		}
	}
	return nil
}

// CheckMember is CheckAddress for a change of the members. It also refuses what the transport may not dial.
func (t *Transport) CheckMember(address string, all []string) error {
	err := t.CheckAddress(address, all)
	if err == nil && len(all) > 1 && t.mayNotDial(address) { // a sole member is never dialed
		return beyondLoopback(address)
	}
	return err
}

// CheckGroup returns an error that matches ErrConfig if a host that has started may not dial the initial members of a group.
func (t *Transport) CheckGroup(id proto.NodeID, peers map[proto.NodeID]string) error {
	for _, peer := range proto.SortedKeys(peers) {
		if peer != id && t.mayNotDial(peers[peer]) {
			return fmt.Errorf("%w of node %q: %w", proto.ErrConfig, id, beyondLoopback(peers[peer]))
		}
	}
	return nil
}

// mayNotDial looks up no name, so it does not block.
func (t *Transport) mayNotDial(address string) bool {
	return t.parts.IsBareTCP && t.dialsAddresses() && t.TCP().options.IsLoopbackOnly() && isOtherMachine(address)
}

// dialLoopback returns a dialer that says why it may not reach an address, where dial might only time out.
func (t *TCP) dialLoopback(dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if t.leadsBeyondLoopback(ctx, address) {
			return nil, beyondLoopback(address)
		}
		return dial(ctx, address)
	}
}

// leadsBeyondLoopback reports whether dialing an address is known to reach no loopback interface.
func (t *TCP) leadsBeyondLoopback(ctx context.Context, address string) bool {
	host, _, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return isOtherMachine(address)
	}
	found, _ := t.options.Lookup(ctx, host) // the attempt to connect reports the error
	return len(found) > 0 && !slices.ContainsFunc(found, netip.Addr.IsLoopback)
}

// isOtherMachine reports whether an address has an IP address that is not dialed over loopback, as a wildcard is.
func isOtherMachine(address string) bool {
	return rpc.IsBeyondLoopback(address) && !isWildcard(address)
}

func beyondLoopback(address string) error {
	return fmt.Errorf("the member at %q is not on loopback, and %w", address, rpc.ErrBeyondLoopback)
}
