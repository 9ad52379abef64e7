// Command three_node_cluster shows what a Raft cluster does. Three nodes in one process talk over TCP on
// 127.0.0.1, log what they do, and survive the loss of their leader. A guided tour explains each step
// between the log lines:
//
//	go run ./examples/three_node_cluster
//
// It prints the address of a live page, whose buttons break the cluster.
// The nodes keep their data in a temporary directory, which is removed at the
// end.
//
// tour.go has the tour, journal.go the state machine, and cluster.go starts, stops and queries the nodes.
// page.go serves the page, with summary.go, buttons.go, faults.go and events.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/examples/access"
)

const (
	// stepTimeout bounds every wait of the tour. An election takes at most one second, unless votes are split.
	stepTimeout = 5 * time.Second

	// tourTimeout bounds the whole tour.
	tourTimeout = 17 * time.Second

	// readingTime is the pause for reading a paragraph.
	readingTime = 2 * time.Second
)

func main() {
	flags := flag.NewFlagSet("three_node_cluster", flag.ExitOnError)
	once := flags.Bool("once", false, "run the tour without pauses and exit, with status 0 if all three nodes have the same state")
	basePort := flags.Int("base-port", 5001, "`port` of the first node; the others take the next two, and the web page the one after those")
	noTour := flags.Bool("no-tour", false, "start the nodes without the tour; control them with the buttons on the web page")
	var rules access.Rules
	rules.AddRaftFlags(flags)
	flags.Parse(os.Args[1:])
	if flags.NArg() > 0 || *basePort < 1 || *basePort > 65535-3 || *once && *noTour {
		fmt.Fprintln(os.Stderr, "three_node_cluster: want flags only, a -base-port from 1 to 65532, and not both -once and -no-tour")
		flags.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once

	p := plan{noTour: *noTour, pause: readingTime, pagePort: *basePort + 3, access: rules}
	if *once {
		p = plan{once: true, access: rules}
	}
	if err := run(ctx, addresses(*basePort), p, os.Stdout); err != nil {
		fmt.Fprintf(os.Stderr, "three_node_cluster: %v\n", err)
		os.Exit(1)
	}
}

func addresses(basePort int) map[raft.NodeID]string {
	peers := map[raft.NodeID]string{}
	for i := range 3 {
		peers[raft.NodeID(fmt.Sprintf("node%d", i+1))] = net.JoinHostPort("127.0.0.1", strconv.Itoa(basePort+i))
	}
	return peers
}

// plan holds the settings from the flags.
type plan struct {
	once     bool // the tour alone, without the page
	noTour   bool
	pause    time.Duration // before each step of the tour but the first
	pagePort int           // 0: any
	access   access.Rules
}

// run starts the cluster and gives the tour. Unless p.once is set, it then continues until ctx ends.
func run(ctx context.Context, peers map[raft.NodeID]string, p plan, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "three_node_cluster-")
	if err != nil {
		return err
	}
	// The tour and the log share one writer, so that their lines stay in order.
	locked := zapcore.Lock(zapcore.AddSync(out))
	s := &guide{cluster: newCluster(peers, dir, newLogger(locked)), out: locked, pause: p.pause}
	defer func() {
		// ctx may have ended, so stopping gets its own timeout.
		stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
		defer cancel()
		e := errors.Join(s.stopAll(stopping), os.RemoveAll(dir))
		if err == nil {
			err = e
		}
		if err == nil {
			s.explain("All nodes have stopped, and their data is removed: this was a tour.")
		}
	}()
	tour, cancel := context.WithTimeout(ctx, tourTimeout)
	defer cancel()
	buttons := newButtons(s.cluster, cancel)
	s.access = p.access
	s.options = admin.Options{AllowChanges: true, Actions: buttons.actions()}
	if err := s.startNodes(); err != nil {
		return err
	}
	if p.once {
		if err = s.tour(tour); err != nil && ctx.Err() != nil {
			return errors.New("interrupted before the end of the tour: nothing was compared")
		}
		return err
	}
	server, err := s.servePage(p.pagePort, cancel)
	if err != nil {
		return err
	}
	defer server.Close()
	s.explain("Watch the cluster, and break it, at http://%s/", server.Addr)
	if !p.noTour {
		// Neither Ctrl-C nor a button is a failure.
		if err := s.tour(tour); err != nil && !errors.Is(tour.Err(), context.Canceled) {
			return err
		}
		s.step(tour, `That was the tour. The cluster goes on with a command every second.
It is your turn at http://%s/ and Ctrl-C stops it.`, server.Addr)
	}
	buttons.enable()
	defer buttons.disable()
	return s.keepDepositing(ctx)
}
