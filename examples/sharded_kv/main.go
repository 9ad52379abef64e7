// Sharded_kv is a key-value store with 64 groups on hosts. Without -id it runs three hosts in one process, and adds a fourth
// under load. With -id it is one host. README.md has the commands.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/raft/raft"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "sharded_kv:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var s settings
	flags := flag.NewFlagSet("sharded_kv", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar((*string)(&s.id), "id", "", "run only the host with this `ID`")
	flags.Func("founders", "with -id: the initial hosts and their Raft addresses, as `ID=HOST:PORT,...`", s.setFounders)
	flags.StringVar(&s.raftAddress, "raft", "", "with -id: the Raft `address` (default: the one in -founders)")
	flags.StringVar(&s.httpAddress, "http", "", "with -id: the `address` at which clients and other hosts reach it")
	flags.StringVar(&s.dir, "dir", "", "with -id: the data `directory`")
	basePort := flags.Int("base-port", 7100, "without -id: host N has this `port` plus N for Raft, and plus 10 plus N for HTTP; 0: any ports")
	exits := flags.Bool("exit", false, "without -id: exit once the fourth host has its share")
	if err := flags.Parse(args); err != nil {
		return err
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q: see -help", flags.Arg(0))
	case s.id != "":
		s.log = slog.New(slog.NewTextHandler(stderr, nil))
		return runOne(ctx, s, stdout)
	case s.founders != nil || s.raftAddress+s.httpAddress+s.dir != "":
		return errors.New("-founders, -raft, -http and -dir need -id")
	default:
		return runDemo(ctx, *basePort, *exits, stdout)
	}
}

func (s *settings) setFounders(list string) error {
	s.founders = map[raft.NodeID]string{}
	for _, item := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
		id, address, _ := strings.Cut(item, "=")
		if id == "" || address == "" || s.founders[raft.NodeID(id)] != "" {
			return fmt.Errorf("%q is malformed or repeated: want ID=HOST:PORT", item)
		}
		s.founders[raft.NodeID(id)] = address
	}
	return nil
}

// runOne runs one host until ctx ends or the host fails.
func runOne(ctx context.Context, s settings, stdout io.Writer) error {
	if s.raftAddress == "" {
		s.raftAddress = s.founders[s.id]
	}
	if len(s.founders) == 0 || s.raftAddress == "" || s.httpAddress == "" || s.dir == "" {
		return errors.New("-id needs -founders, -http and -dir, and also -raft for a host that is not in -founders")
	}
	server, err := listen(s)
	if err != nil {
		return err
	}
	if err = server.start(ctx); err == nil {
		fmt.Fprintf(stdout, "%s serves. Its page is at http://%s/raft/\n", s.id, server.httpAddress)
		select {
		case <-ctx.Done():
		case <-server.host.Done():
		}
	}
	return cmp.Or(err, server.stop())
}
