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

// survey is the hosts that answer, with their overviews at about one moment.
type survey struct {
	overviews []raft.HostOverview
	nodes     map[raft.NodeID]node
	replicas  map[raft.GroupID][]replica // in the order of the addresses
	hasFleet  bool                       // some of the hosts are part of one
}

type replica struct {
	raft.GroupStatus
	host raft.NodeID
}

// isMember reports whether the replica's group may count on it.
func (r replica) isMember() bool { return r.State != raft.GroupRemoved && r.State != raft.GroupJoining }

// findHosts probes the addresses, waits for the slow ones, and asks the hosts. It is for commands that change something.
func (t *tool) findHosts(ctx context.Context) (survey, error) {
	if err := t.findCluster(ctx); err != nil {
		return survey{}, err
	}
	return t.awaitHosts(ctx)
}

// awaitHosts is findHosts for addresses that were probed already.
func (t *tool) awaitHosts(ctx context.Context) (survey, error) {
	for t.awaitSlow(ctx) {
	}
	if n := t.usable()[0]; !t.hasHosts() && n.err == nil {
		return survey{}, t.needsHost(n)
	}
	s, err := t.surveyHosts(ctx)
	return s, cmp.Or(err, s.checkDistinct())
}

// surveyHosts asks the hosts that were found. A host that is named twice counts once.
func (t *tool) surveyHosts(ctx context.Context) (survey, error) {
	hosts := t.usable()
	overviews, inFleet := make([]raft.HostOverview, len(hosts)), make([]bool, len(hosts))
	err := recovery.Each(ctx, len(hosts), len(hosts), nil, func(ctx context.Context, i int) (err error) {
		overviews[i], inFleet[i], err = t.overviewOf(ctx, hosts[i])
		return err
	})
	s := survey{nodes: map[raft.NodeID]node{}, replicas: map[raft.GroupID][]replica{}, hasFleet: slices.Contains(inFleet, true)}
	for i, o := range overviews {
		id := o.Status.ID
		if slices.ContainsFunc(s.overviews, func(other raft.HostOverview) bool { return isSameHost(o, other) }) {
			continue
		}
		s.overviews, s.nodes[id] = append(s.overviews, o), hosts[i]
		for _, g := range o.Groups {
			s.replicas[g.Group] = append(s.replicas[g.Group], replica{g, id})
		}
	}
	return s, err
}

// isSameHost reports whether two addresses lead to one host. Two sets of hosts may have the same IDs, but not the same clusters.
func isSameHost(a, b raft.HostOverview) bool {
	hasFirst := func(g raft.GroupStatus) bool {
		return g.Group == a.Groups[0].Group && g.Founding == a.Groups[0].Founding
	}
	return a.Status.ID == b.Status.ID && a.Address == b.Address && (len(a.Groups) == 0 || slices.ContainsFunc(b.Groups, hasFirst))
}

// checkDistinct returns an error if two hosts have one ID, so that a change could reach the wrong one.
func (s survey) checkDistinct() error {
	if len(s.nodes) < len(s.overviews) {
		return failf(exitUnhealthy, "different hosts among the addresses have the same ID, and nothing is done: give -addr the hosts of one cluster")
	}
	return nil
}

// describe names the hosts for a question, because two clusters may have hosts with the same IDs.
func (s survey) describe() row {
	var hosts []string
	for _, o := range s.overviews {
		hosts = append(hosts, fmt.Sprintf("%s at %s", o.Status.ID, s.nodes[o.Status.ID].host()))
	}
	return row{"The hosts are " + strings.Join(hosts, ", ") + "."}
}

// groups returns those that have a member on one of the hosts, sorted.
func (s survey) groups() []raft.GroupID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.replicas)), func(group raft.GroupID) bool {
		return !slices.ContainsFunc(s.replicas[group], replica.isMember)
	})
}

// absent returns the voters that are not among the hosts that answer, sorted.
func (s survey) absent() []raft.NodeID {
	found := map[raft.NodeID]bool{}
	for _, replicas := range s.replicas {
		for _, r := range replicas {
			for _, id := range r.Voters {
				if _, answers := s.nodes[id]; !answers && r.isMember() {
					found[id] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// unasked returns the absent voters that run, as far as the hosts that answer know. They show that -addr lacks hosts.
func (s survey) unasked() []raft.NodeID {
	return slices.DeleteFunc(s.absent(), func(id raft.NodeID) bool {
		return !slices.ContainsFunc(s.overviews, func(o raft.HostOverview) bool {
			return slices.ContainsFunc(o.Status.Peers, func(p raft.HostPeer) bool { return p.ID == id && !p.Absent })
		})
	})
}

// isSpare reports whether a host runs beside the groups and has no part in any, as a new or a retired one does.
func (s survey) isSpare(o raft.HostOverview) bool {
	hasIt := func(r replica) bool {
		return slices.Contains(r.Voters, o.Status.ID) || slices.Contains(r.Learners, o.Status.ID)
	}
	for _, replicas := range s.replicas {
		if slices.ContainsFunc(replicas, hasIt) {
			return false
		}
	}
	return len(s.replicas) > 0 && len(o.Groups) == 0 && !hasStopped(o)
}

// hasStopped reports whether the first check of a host fails, which is that it runs.
func hasStopped(o raft.HostOverview) bool {
	return len(o.Readiness) > 0 && o.Readiness[0].Failure != ""
}

// membersOf returns the handlers of a group's members, its leader first.
func (s survey) membersOf(group raft.GroupID) (nodes []node) {
	members := slices.DeleteFunc(slices.Clone(s.replicas[group]), func(r replica) bool { return !r.isMember() })
	slices.SortStableFunc(members, func(a, b replica) int {
		return cmp.Or(falseFirst(a.State == raft.GroupStopped, b.State == raft.GroupStopped), falseFirst(a.Leader != a.host, b.Leader != b.host))
	})
	for _, r := range members {
		nodes = append(nodes, node{base: fmt.Sprint(s.nodes[r.host].base, "/groups/", group)})
	}
	return nodes
}

// forGroup returns a tool that has found the members of a group, as if it had been given -group. It prints nothing.
func (t *tool) forGroup(ctx context.Context, s survey, group raft.GroupID) (*tool, error) {
	one := *t
	one.stdout, one.stderr, one.group = io.Discard, io.Discard, uint64(group)
	one.given = maps.Clone(t.given)
	one.given["group"] = true
	var bases []string
	for _, n := range s.membersOf(group) {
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
