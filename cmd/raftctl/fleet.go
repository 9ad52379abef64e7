package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
)

// fleet is the hosts that answer, with their overviews at about one moment.
type fleet struct {
	overviews []raft.HostOverview
	nodes     map[raft.NodeID]node
	replicas  map[raft.GroupID][]replica // in the order of the addresses
}

type replica struct {
	raft.GroupStatus
	host raft.NodeID
}

// isMember reports whether the replica's group may count on it.
func (r replica) isMember() bool { return r.State != raft.GroupRemoved && r.State != raft.GroupJoining }

// findHosts probes the addresses, waits for the slow ones, and asks the hosts. It is for commands that change something.
func (t *tool) findHosts(ctx context.Context) (fleet, error) {
	if err := t.findCluster(ctx); err != nil {
		return fleet{}, err
	}
	for t.awaitSlow(ctx) {
	}
	if n := t.usable()[0]; !t.hasHosts() && n.err == nil {
		return fleet{}, t.needsHost(n)
	}
	f, err := t.askFleet(ctx)
	return f, cmp.Or(err, f.checkDistinct())
}

// askFleet asks the hosts that were found. A host that is named twice counts once.
func (t *tool) askFleet(ctx context.Context) (fleet, error) {
	hosts := t.usable()
	overviews := make([]raft.HostOverview, len(hosts))
	err := recovery.Each(ctx, len(hosts), len(hosts), nil, func(ctx context.Context, i int) (err error) {
		overviews[i], err = t.overviewOf(ctx, hosts[i])
		return err
	})
	f := fleet{nodes: map[raft.NodeID]node{}, replicas: map[raft.GroupID][]replica{}}
	for i, o := range overviews {
		id := o.Status.ID
		if slices.ContainsFunc(f.overviews, func(other raft.HostOverview) bool { return isSameHost(o, other) }) {
			continue
		}
		f.overviews, f.nodes[id] = append(f.overviews, o), hosts[i]
		for _, g := range o.Groups {
			f.replicas[g.Group] = append(f.replicas[g.Group], replica{g, id})
		}
	}
	return f, err
}

// isSameHost reports whether two addresses lead to one host. Two sets of hosts may have the same IDs, but not the same clusters.
func isSameHost(a, b raft.HostOverview) bool {
	hasFirst := func(g raft.GroupStatus) bool {
		return g.Group == a.Groups[0].Group && g.Founding == a.Groups[0].Founding
	}
	return a.Status.ID == b.Status.ID && a.Address == b.Address && (len(a.Groups) == 0 || slices.ContainsFunc(b.Groups, hasFirst))
}

// checkDistinct returns an error if two hosts have one ID, so that a change could reach the wrong one.
func (f fleet) checkDistinct() error {
	if len(f.nodes) < len(f.overviews) {
		return failf(exitUnhealthy, "different hosts among the addresses have the same ID, and nothing is done: give -addr the hosts of one cluster")
	}
	return nil
}

// describe names the hosts for a question, because two clusters may have hosts with the same IDs.
func (f fleet) describe() row {
	var hosts []string
	for _, o := range f.overviews {
		hosts = append(hosts, fmt.Sprintf("%s at %s", o.Status.ID, f.nodes[o.Status.ID].host()))
	}
	return row{"The hosts are " + strings.Join(hosts, ", ") + "."}
}

// groups returns those that have a member on one of the hosts, sorted.
func (f fleet) groups() []raft.GroupID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.replicas)), func(group raft.GroupID) bool {
		return !slices.ContainsFunc(f.replicas[group], replica.isMember)
	})
}

// absent returns the voters that are not among the hosts that answer, sorted.
func (f fleet) absent() []raft.NodeID {
	found := map[raft.NodeID]bool{}
	for _, replicas := range f.replicas {
		for _, r := range replicas {
			for _, id := range r.Voters {
				if _, answers := f.nodes[id]; !answers && r.isMember() {
					found[id] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// unasked returns the absent voters that run, as far as the hosts that answer know. They show that -addr lacks hosts.
func (f fleet) unasked() []raft.NodeID {
	return slices.DeleteFunc(f.absent(), func(id raft.NodeID) bool {
		return !slices.ContainsFunc(f.overviews, func(o raft.HostOverview) bool {
			return slices.ContainsFunc(o.Status.Peers, func(p raft.HostPeer) bool { return p.ID == id && !p.Absent })
		})
	})
}

// isSpare reports whether a host runs beside the groups and has no part in any, as a new or a retired one does.
func (f fleet) isSpare(o raft.HostOverview) bool {
	hasIt := func(r replica) bool {
		return slices.Contains(r.Voters, o.Status.ID) || slices.Contains(r.Learners, o.Status.ID)
	}
	for _, replicas := range f.replicas {
		if slices.ContainsFunc(replicas, hasIt) {
			return false
		}
	}
	return len(f.replicas) > 0 && len(o.Groups) == 0 && !hasStopped(o)
}

// hasStopped reports whether the first check of a host fails, which is that it runs.
func hasStopped(o raft.HostOverview) bool {
	return len(o.Readiness) > 0 && o.Readiness[0].Failure != ""
}

// membersOf returns the handlers of a group's members, its leader first.
func (f fleet) membersOf(group raft.GroupID) (nodes []node) {
	members := slices.DeleteFunc(slices.Clone(f.replicas[group]), func(r replica) bool { return !r.isMember() })
	slices.SortStableFunc(members, func(a, b replica) int {
		return cmp.Or(falseFirst(a.State == raft.GroupStopped, b.State == raft.GroupStopped), falseFirst(a.Leader != a.host, b.Leader != b.host))
	})
	for _, r := range members {
		nodes = append(nodes, node{base: fmt.Sprint(f.nodes[r.host].base, "/groups/", group)})
	}
	return nodes
}

// forGroup returns a tool that has found the members of a group, as if it had been given -group. It prints nothing.
func (t *tool) forGroup(ctx context.Context, f fleet, group raft.GroupID) (*tool, error) {
	one := *t
	one.stdout, one.stderr, one.group = io.Discard, io.Discard, uint64(group)
	one.given = maps.Clone(t.given)
	one.given["group"] = true
	var bases []string
	for _, n := range f.membersOf(group) {
		bases = append(bases, n.base)
	}
	return &one, one.probeAll(ctx, bases)
}

// clustersOf returns the hosts of each cluster that has the number of a group.
func clustersOf(replicas []replica) (clusters [][]raft.NodeID) {
	var firsts []replica
	for _, other := range replicas {
		i := slices.IndexFunc(firsts, func(first replica) bool {
			return !differ(first.Fingerprint, other.Fingerprint) && !differ(first.Founding, other.Founding)
		})
		switch {
		case other.Fingerprint == "" || !other.isMember():
		case i < 0:
			clusters, firsts = append(clusters, []raft.NodeID{other.host}), append(firsts, other)
		default:
			clusters[i] = append(clusters[i], other.host)
		}
	}
	return clusters
}
