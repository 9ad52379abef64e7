package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/examples/access"
)

// demo is four hosts in one process. The fourth starts later.
type demo struct {
	hosts    map[raft.NodeID]*machine
	changing sync.Mutex  // held while a button works
	isFree   atomic.Bool // the tour has ended, so the buttons work
}

func runDemo(ctx context.Context, rules access.Rules, basePort int, exits bool, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "sharded_kv")
	if err != nil {
		return err
	}
	d := &demo{hosts: map[raft.NodeID]*machine{}}
	defer func() { err = errors.Join(err, d.stopAll(), os.RemoveAll(dir)) }()
	servers, err := d.listen(dir, rules, basePort)
	if err != nil {
		return fmt.Errorf("%w: try another -base-port", err)
	}
	if err := tour(ctx, servers, out); ctx.Err() == nil && (err != nil || exits) {
		return err
	}
	d.isFree.Store(true)
	if ctx.Err() == nil {
		fmt.Fprintln(out, "The leaders spread, and the groups fall asleep. Stop, wipe or drain a host on the page. Ctrl-C ends the program.")
	}
	<-ctx.Done()
	return nil
}

func (d *demo) listen(dir string, rules access.Rules, basePort int) (servers []*server, err error) {
	address := func(offset int) string {
		if basePort == 0 {
			offset = 0
		}
		return fmt.Sprint("127.0.0.1:", basePort+offset)
	}
	founders := map[raft.NodeID]string{}
	for n := 1; n <= replicas+1; n++ {
		id := raft.NodeID(fmt.Sprint("host", n))
		s, err := listen(settings{
			id: id, founders: founders, raftAddress: address(n), httpAddress: address(10 + n), dir: filepath.Join(dir, string(id)),
			access: rules, groups: defaultGroups, allowsDelete: true, log: slog.New(slog.DiscardHandler), actions: d.buttons(id),
		})
		if err != nil {
			return nil, err
		}
		if n <= replicas {
			founders[id] = s.raftAddress
		}
		servers, d.hosts[id] = append(servers, s), &machine{settings: s.settings}
		d.hosts[id].server.Store(s)
	}
	return servers, nil
}

// buttons returns the actions on the page of a host. They apply to the other hosts, so that the page stays.
func (d *demo) buttons(own raft.NodeID) []admin.Action {
	button := func(name, question string, isForRunning bool, do func(*machine, context.Context) error) admin.Action {
		applies := func(id raft.NodeID) bool {
			return id != own && d.isFree.Load() && d.hosts[id] != nil && (d.hosts[id].server.Load() != nil) == isForRunning
		}
		hint := "Wait until the fourth host has its share. Then this works on any other host that " + map[bool]string{true: "runs.", false: "is stopped."}[isForRunning]
		return admin.Action{Name: name, ForMember: true, Confirm: question, Enabled: applies, Hint: hint, Do: func(ctx context.Context, id raft.NodeID) error {
			d.changing.Lock()
			defer d.changing.Unlock()
			if !applies(id) {
				return fmt.Errorf("%w: this page cannot %s %q at present", raft.ErrInvalidChange, name, id)
			}
			return do(d.hosts[id], context.WithoutCancel(ctx))
		}}
	}
	return []admin.Action{
		button("stop", "", true, (*machine).stop),
		button("start", "", false, (*machine).start),
		button("wipe", "Delete all its data? A group that loses two replicas at once needs a recovery.", true, (*machine).wipe),
	}
}

func (d *demo) stopAll() error {
	d.isFree.Store(false)
	d.changing.Lock()
	defer d.changing.Unlock()
	ends := make(chan error)
	for _, m := range d.hosts {
		go func() { ends <- m.stop(context.Background()) }()
	}
	var err error
	for range d.hosts {
		err = errors.Join(err, <-ends)
	}
	return err
}

// machine is a host of the demo, which may be down.
type machine struct {
	settings settings
	server   atomic.Pointer[server] // nil while it is down
}

func (m *machine) start(ctx context.Context) error {
	s, err := listen(m.settings)
	if err != nil {
		return err
	}
	m.server.Store(s)
	return s.start(ctx)
}

func (m *machine) stop(context.Context) error {
	if s := m.server.Swap(nil); s != nil {
		return s.stop()
	}
	return nil
}

func (m *machine) wipe(ctx context.Context) error {
	if err := errors.Join(m.stop(ctx), os.RemoveAll(m.settings.dir)); err != nil {
		return err
	}
	return m.start(ctx)
}
