package rafttest

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"go.uber.org/zap"

	"github.com/raft/raft"
)

// Option changes how [NewCluster] sets up a cluster.
type Option func(*Cluster)

// WithSockets connects the members by TCP on loopback. It does not work in a testing/synctest bubble.
func WithSockets() Option { return func(c *Cluster) { c.network = newSocketNetwork() } }

// WithConfig lets change adjust the Config of a member before each of its starts. It must leave ID,
// Address, Peers, Storage, DataDir and Witness as they are.
func WithConfig(change func(member int, config *raft.Config)) Option {
	return func(c *Cluster) {
		if change != nil {
			c.changes = append(c.changes, change)
		}
	}
}

// WithService calls start after each start of a member, so that a test can build its service on the new node
// and machine. M is the type that open returns. ctx ends when the member stops or crashes. start runs on the
// goroutine of the test, and must not wait for a leader, because the other members may not run yet.
func WithService[M raft.StateMachine](start func(ctx context.Context, member int, node *raft.Node, machine M)) Option {
	if start == nil {
		return nil
	}
	return func(c *Cluster) {
		c.services = append(c.services, func(ctx context.Context, i int) {
			machine, ok := c.Machine(i).(M)
			if !ok {
				c.t.Fatalf("rafttest: open returns a %T, and WithService wants a %v", c.Machine(i), reflect.TypeFor[M]())
			}
			start(ctx, i, c.Node(i), machine)
		})
	}
}

func idOf(member int) raft.NodeID { return raft.NodeID(fmt.Sprint("m", member)) }

// addressOf returns a name that only the networks of this package resolve.
func addressOf(member int) string { return fmt.Sprintf("m%d.invalid:1", member) }

// configOf returns the Config of an initial member, or of one that joins after losing its data.
func configOf(member, members int, joins bool) raft.Config {
	config := raft.Config{ID: idOf(member), Address: addressOf(member), Peers: map[raft.NodeID]string{}, Join: joins, Logger: zap.NewNop()}
	for i := range members {
		if i != member || !joins {
			config.Peers[idOf(i)] = addressOf(i)
		}
	}
	return config
}

func isVoter(s raft.Status, id raft.NodeID) bool {
	return slices.ContainsFunc(s.Members, func(m raft.Member) bool { return m.ID == id && m.Role == raft.Voter })
}
