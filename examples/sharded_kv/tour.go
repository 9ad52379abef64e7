package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/raft/raft"
)

// tour starts the founders, adds the last server under load, and checks that no write is lost.
func tour(ctx context.Context, servers []*server, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	founders, added := servers[:replicas], servers[replicas]
	var addresses []string
	for _, s := range founders {
		if err := s.start(ctx); err != nil {
			return err
		}
		addresses = append(addresses, s.httpAddress)
	}
	fmt.Fprintf(out, "Three hosts bootstrap %d groups. The page is at http://%s/raft/\n\n", defaultGroups, addresses[0])
	fmt.Fprintf(out, "Any host takes any key:\n  curl -X PUT -d blue http://%s/kv/colour\n  curl http://%s/kv/colour\n\n", addresses[1], addresses[2])
	if err := showShares(ctx, founders, out); err != nil {
		return err
	}

	fmt.Fprintf(out, "\n%d clients write, and %s joins.\n", clients, added.id)
	writers := startLoad(ctx, added.peers, addresses)
	defer writers.stop()
	if err := added.start(ctx); err != nil {
		return err
	}
	if err := showShares(ctx, servers, out); err != nil {
		return err
	}
	keys := writers.stop()
	if err := verify(ctx, added.peers, added.httpAddress, keys); err != nil {
		return err
	}
	fmt.Fprintf(out, "\n%d writes were acknowledged meanwhile, and %s has read them all back.\n", len(keys), added.id)
	return nil
}

// showShares prints the replicas of each host, once all are in their places.
func showShares(ctx context.Context, servers []*server, out io.Writer) error {
	for err := checkSettled(servers); err != nil; err = checkSettled(servers) {
		if !pause(ctx, retryInterval) {
			return err
		}
	}
	for _, s := range servers {
		status := s.host.Status()
		fmt.Fprintf(out, "  %s at %s has %d replicas, of which %d lead\n", s.id, s.httpAddress, status.Groups, status.Leading)
	}
	return nil
}

// checkSettled returns an error unless all hosts are ready, and have equal shares and no further replicas.
func checkSettled(servers []*server) error {
	shares := make([]int, len(servers))
	left := (defaultGroups-1)*replicas + len(servers)
	for i, s := range servers {
		o := s.host.Overview(raft.ReadyOptions{})
		if err := o.Readiness.Err(); err != nil {
			return fmt.Errorf("%s is not ready: %w", s.id, err)
		}
		shares[i], left = len(o.Groups), left-len(o.Groups)
	}
	if left != 0 || slices.Max(shares) > slices.Min(shares)+1 {
		return fmt.Errorf("the hosts have %v replicas", shares)
	}
	return nil
}
