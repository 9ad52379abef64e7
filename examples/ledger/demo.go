package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	mathrand "math/rand/v2"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
	"uuid"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

const (
	demoDeadAfter = 15 * time.Second
	demoPageHost  = "host1"
)

// init runs the demonstration in place of main if there are no flags. So main.go is a whole program without the other files.
func init() {
	if len(os.Args) > 1 {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop) // a second signal ends the process
	if err := runDemo(ctx); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// demo is five hosts in one process, with their files in its working directory.
type demo struct {
	ctx   context.Context
	fail  context.CancelCauseFunc
	hosts map[raft.NodeID]*demoHost
	sites []site
}

type demoHost struct {
	site

	mu    sync.Mutex // guards what follows
	stop  context.CancelFunc
	ended chan struct{} // nil while the host is stopped
}

// runDemo returns once ctx has ended, or a host has failed.
func runDemo(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "ledger")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Chdir(os.TempDir()), os.RemoveAll(dir)) }()
	if err := os.Chdir(dir); err != nil {
		return err
	}
	if err := os.WriteFile("raft.key", []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		return err
	}
	d := &demo{hosts: map[raft.NodeID]*demoHost{}, sites: make([]site, 5)}
	for i := range d.sites {
		if d.sites[i], err = newSite(raft.NodeID(fmt.Sprint("host", i+1))); err != nil {
			return err
		}
		d.hosts[d.sites[i].id] = &demoHost{site: d.sites[i]}
	}
	d.ctx, d.fail = context.WithCancelCause(ctx)
	for _, h := range d.hosts {
		d.start(h)
	}
	fmt.Printf("Five hosts keep a ledger. The live page is at %s/raft/\n", d.hosts[demoPageHost].url())
	fmt.Printf("Stop a host there, and its replicas are replaced after %v. Ctrl-C ends the demonstration.\n", demoDeadAfter)
	for ; d.ctx.Err() == nil; time.Sleep(20 * time.Millisecond) { // overdrafts and stopped hosts are part of the show
		p := posting{uuid.NewV7(), fmt.Sprint("account", mathrand.IntN(1000)), mathrand.Int64N(200) - 90}
		_, _ = d.sites[mathrand.IntN(len(d.sites))].post(d.ctx, p)
	}
	for _, h := range d.hosts {
		d.stop(h)
	}
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(d.ctx)
}

func (d *demo) start(h *demoHost) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended != nil || d.ctx.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(d.ctx)
	ended := make(chan struct{})
	h.stop, h.ended = stop, ended
	go func() {
		defer close(ended)
		if err := run(ctx, h.args(d.sites, demoDeadAfter), d.button("stop", d.stop), d.button("start", d.start)); err != nil && ctx.Err() == nil {
			d.fail(fmt.Errorf("%s: %w", h.id, err))
		}
	}()
}

func (d *demo) stop(h *demoHost) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended != nil {
		h.stop()
		<-h.ended
		h.ended = nil
	}
}

func (d *demo) button(name string, do func(*demoHost)) admin.Action {
	const hint = "for any host but " + demoPageHost + ", which serves the page"
	applies := func(id raft.NodeID) bool { return d.hosts[id] != nil && id != demoPageHost }
	return admin.Action{Name: name, ForMember: true, Enabled: applies, Hint: hint, Do: func(_ context.Context, id raft.NodeID) error {
		if !applies(id) {
			return errors.New("the button is " + hint)
		}
		do(d.hosts[id])
		return nil
	}}
}
