package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/examples/access"
	"github.com/raft/raft/placement"
)

const (
	demoGroups     = 3 // numbered from 1
	demoKeys       = 32
	demoValueBytes = 256 << 10

	movedGroup raft.GroupID = 1
	mebibyte                = 1 << 20
)

var counterKey = []byte("counter")

// demo has three hosts with all groups, and a fourth that takes over one replica of the first.
type demo struct {
	out     io.Writer
	access  access.Rules
	members []raft.Member
	servers []*server
}

// runDemo keeps its files in a new directory below parent.
func runDemo(ctx context.Context, parent string, rules access.Rules, out io.Writer) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp(parent, "pebble_store")
	if err != nil {
		return err
	}
	d := &demo{out: out, access: rules}
	defer func() {
		for _, s := range d.servers {
			err = errors.Join(err, s.stop())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	for _, id := range []raft.NodeID{"host1", "host2", "host3", "host4"} {
		if err := d.startHost(ctx, id, filepath.Join(dir, string(id))); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context) error{d.createGroups, d.fill, d.moveUnderLoad, d.compare, d.countOldKeys} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (d *demo) startHost(ctx context.Context, id raft.NodeID, dir string) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	config := raft.NewConfig(id, listener.Addr().String(), nil) // each group names its own peers
	config.Cluster = "pebble_store"
	// A short log and a low rate make this small state move as a large one does: in a snapshot that takes a while.
	config.SnapshotBytes, config.TrailingEntries, config.SnapshotRate = mebibyte, 1, 4*mebibyte
	s, err := startServer(ctx, dir, config, raft.NewTCPTransport(nil, 500*time.Millisecond, d.access.TCPOptions(raft.WithListener(listener))...))
	if err != nil {
		return err
	}
	d.members, d.servers = append(d.members, raft.Member{ID: id, Address: config.Address}), append(d.servers, s)
	return nil
}

func (d *demo) createGroups(ctx context.Context) error {
	peers := map[raft.NodeID]string{}
	for _, m := range d.members[:3] {
		peers[m.ID] = m.Address
	}
	fmt.Fprintf(d.out, "Create %d groups on host1, host2 and host3. Each host has one database.\n", demoGroups)
	for group := raft.GroupID(1); group <= demoGroups; group++ {
		for _, s := range d.servers[:3] {
			if _, err := s.host.Create(ctx, group, peers); err != nil {
				return err
			}
		}
	}
	return nil
}

// fill writes the same keys to each group. Only the group that will move gets large values.
func (d *demo) fill(ctx context.Context) error {
	for group := raft.GroupID(1); group <= demoGroups; group++ {
		value := make([]byte, 100)
		if group == movedGroup {
			value = make([]byte, demoValueBytes)
		}
		for i := range demoKeys {
			rand.Read(value)
			if _, err := d.servers[i%3].write(ctx, group, command{opPut, fmt.Append(nil, "key", i), value}); err != nil {
				return err
			}
		}
		fmt.Fprintf(d.out, "  group %d has %d values of %d bytes\n", group, demoKeys, len(value))
	}
	return nil
}

// moveUnderLoad increments a counter during the move, and reads it from the new replica.
func (d *demo) moveUnderLoad(ctx context.Context) error {
	fmt.Fprintf(d.out, "Move the replica of group %d from host1 to host4, while a client increments a counter.\n", movedGroup)
	var (
		workers           sync.WaitGroup
		increments        int
		errWrite, errMove error
	)
	moved := make(chan struct{})
	workers.Go(func() {
		every(5*time.Millisecond, moved, func() {
			if errWrite == nil {
				_, errWrite = d.servers[2].write(ctx, movedGroup, command{opAdd, counterKey, []byte("1")})
				increments++
			}
		})
	})
	workers.Go(func() { every(250*time.Millisecond, moved, d.showProgress) })
	errMove = d.retire(ctx, "host1")
	close(moved)
	workers.Wait()
	if err := errors.Join(errMove, errWrite); err != nil {
		return err
	}
	return d.checkCounter(ctx, increments)
}

// retire moves the replicas that the survey shows off a host, and deletes them there.
func (d *demo) retire(ctx context.Context, id raft.NodeID) error {
	hosts := map[raft.NodeID]placement.Host{}
	for i, s := range d.servers {
		hosts[d.members[i].ID] = placement.Local{Host: s.host, Delete: s.deleteReplica}
	}
	_, err := placement.Executor{Hosts: hosts}.Run(ctx, placement.Goal{Retire: []raft.NodeID{id}}, d.survey)
	return err
}

// survey returns the overviews of all hosts. It leaves out the groups that are to stay.
func (d *demo) survey(context.Context) (all []raft.HostOverview, _ error) {
	for _, s := range d.servers {
		o := s.host.Overview(raft.ReadyOptions{})
		o.Groups = slices.DeleteFunc(o.Groups, func(g raft.GroupStatus) bool { return g.Group != movedGroup })
		all = append(all, o)
	}
	return all, nil
}

// every calls f at once, and again after each pause until done is closed.
func every(pause time.Duration, done <-chan struct{}, f func()) {
	for {
		f()
		select {
		case <-time.After(pause):
		case <-done:
			return
		}
	}
}

func (d *demo) showProgress() {
	node, ok := d.servers[3].host.Node(movedGroup)
	if !ok {
		return
	}
	if transfer := node.Status().Receiving; transfer != nil {
		fmt.Fprintf(d.out, "  host4 has received %.1f MiB from %s, at %.1f MiB/s\n",
			float64(transfer.Done)/mebibyte, transfer.Peer, float64(transfer.BytesPerSecond)/mebibyte)
	}
}

func (d *demo) checkCounter(ctx context.Context, increments int) error {
	value, _, err := d.servers[3].get(ctx, movedGroup, counterKey, linearizable)
	if err != nil {
		return err
	}
	if string(value) != fmt.Sprint(increments) {
		return fmt.Errorf("host4 reads %q after %d increments", value, increments)
	}
	fmt.Fprintf(d.out, "  host4 votes, and reads %s after %d increments\n", value, increments)
	return nil
}

func (d *demo) compare(ctx context.Context) error {
	fmt.Fprintf(d.out, "Compare the checksums of group %d.\n", movedGroup)
	distinct := map[uint64]bool{}
	for i := 1; i < len(d.servers); i++ {
		var checksum uint64
		err := d.servers[i].read(ctx, movedGroup, linearizable, func(m *machine) (err error) {
			checksum, err = m.Checksum()
			return err
		})
		if err != nil {
			return err
		}
		distinct[checksum] = true
		fmt.Fprintf(d.out, "  %s has %016x\n", d.members[i].ID, checksum)
	}
	if len(distinct) > 1 {
		return errors.New("the checksums differ")
	}
	return nil
}

func (d *demo) countOldKeys(context.Context) error {
	fmt.Fprintf(d.out, "The move has deleted the replica of group %d on host1.\n", movedGroup)
	old := d.servers[0]
	for group := raft.GroupID(1); group <= demoGroups; group++ {
		count := 0
		lower, upper := dataRange(group)
		if err := scan(old.store.db, lower, upper, func(_, _ []byte) error { count++; return nil }); err != nil {
			return err
		}
		fmt.Fprintf(d.out, "  its database has %d keys of group %d\n", count, group)
	}
	return nil
}
