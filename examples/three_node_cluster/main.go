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
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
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
	once := flags.Bool("once", false, "end after the tour, made without pauses, with status 0 if all three nodes have the same state")
	basePort := flags.Int("base-port", 5001, "`port` of the first node; the others take the next two, and the page the one after")
	noTour := flags.Bool("no-tour", false, "start the nodes and leave the rest to the buttons of the page")
	flags.Parse(os.Args[1:])
	if flags.NArg() > 0 || *basePort < 1 || *basePort > 65535-3 || *once && *noTour {
		fmt.Fprintln(os.Stderr, "three_node_cluster: want flags only, a -base-port from 1 to 65532, and not both -once and -no-tour")
		flags.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once

	p := plan{noTour: *noTour, pause: readingTime, pagePort: *basePort + 3}
	if *once {
		p = plan{once: true}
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

// guide operates a cluster and explains each step.
type guide struct {
	*cluster
	out          io.Writer
	pause        time.Duration // before each step but the first
	acknowledged []string      // commands that are certainly applied
}

// step pauses and then announces the next step, unless ctx ends first.
func (s *guide) step(ctx context.Context, format string, args ...any) {
	select {
	case <-ctx.Done():
	case <-time.After(s.pause):
		s.explain(format, args...)
	}
}

// explain prints a paragraph, set apart from the log lines. A single Write keeps it in one piece.
func (s *guide) explain(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	io.WriteString(s.out, "\n>>> "+strings.ReplaceAll(text, "\n", "\n>>> ")+"\n\n")
}

func (s *guide) startNodes() error {
	s.explain(`Three nodes start, on %s.
Each keeps its term, its vote and its log in a directory below
%s. Nobody leads yet: the first whose election
timeout runs out asks for pre-votes ("could I win?"), then for votes. With two votes
of three, its own included, it leads.`, strings.Join(s.listAddresses(), ", "), s.dir)
	for _, id := range s.ids {
		if err := s.start(id); err != nil {
			return err
		}
	}
	return nil
}

// tour elects a leader, crashes it, and brings it back from a snapshot.
func (s *guide) tour(ctx context.Context) error {
	leader, err := s.awaitLeader(ctx, s.ids[0], "")
	if err != nil {
		return err
	}

	s.step(ctx, `%s leads. Commands go to the leader, which sends them to the others. Each is
committed once it is on the disks of two nodes, and then applied by all three.`, leader)
	if err := s.deposit(ctx, 1, 3); err != nil {
		return err
	}

	s.step(ctx, `Now the leader, %s, stops, without a word to the others. Two nodes of three are
still a majority: they elect another leader as soon as they find its port closed, or
else after an election timeout.`, leader)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.crash(leader); err != nil {
		return err
	}
	next, err := s.awaitLeader(ctx, s.other(leader), leader)
	if err != nil {
		return err
	}

	s.step(ctx, "%s leads now, in a later term, and the cluster serves as before.", next)
	if err := s.deposit(ctx, 4, 6); err != nil {
		return err
	}

	s.step(ctx, `%s has been away for longer than an election timeout, so nothing is kept for it.
The two others take snapshots of their state machines, and forget the log before.`, leader)
	if err := s.compact(ctx, leader); err != nil {
		return err
	}

	s.step(ctx, `%s comes back with its data directory: it knows its term, its vote and its log.
What it missed is in nobody's log any more. So it is sent the leader's snapshot: that
takes the place of its own log, and its state machine restores it.`, leader)
	if err := s.start(leader); err != nil {
		return err
	}
	total, err := s.awaitEqual(ctx, s.acknowledged)
	if err != nil {
		return err
	}
	s.step(ctx, "All three nodes have applied the same %d commands.", total)
	return nil
}

// deposit replicates the commands first to last, and shows how each ended.
func (s *guide) deposit(ctx context.Context, first, last int) error {
	for i := first; i <= last; i++ {
		command := fmt.Sprintf("deposit %d0 coins", i)
		result, err := s.propose(ctx, command)
		switch {
		case err == nil:
			s.acknowledged = append(s.acknowledged, command)
			s.log.Info("committed", resultFields(command, result)...)
		case errors.Is(err, raft.ErrOutcomeUnknown) && ctx.Err() == nil:
			// The command is in a log, and may or may not be applied. A retry could deposit twice, so the application must decide.
			s.log.Warn("may be committed or not", zap.String("command", command), zap.Error(err))
		default:
			return err
		}
	}
	return nil
}

// keepDepositing replicates a command every second until ctx ends.
func (s *guide) keepDepositing(ctx context.Context) error {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for i := 7; ; i++ {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if err := s.deposit(ctx, i, i); err != nil && ctx.Err() == nil {
			s.log.Warn("not accepted", zap.Error(err)) // the next command may be accepted
		}
	}
}
