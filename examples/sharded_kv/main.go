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
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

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
	flags.IntVar(&s.groups, "groups", defaultGroups, "with -id: the `number` of groups, which is the same on all hosts and never changes")
	flags.StringVar(&s.zone, "zone", "", "with -id: the `name` of the rack or data centre")
	flags.BoolVar(&s.allowsRestore, "allow-restore", false, "with -id: let raftctl replace the state of a group")
	flags.BoolVar(&s.allowsDelete, "allow-delete", false, "with -id: let raftctl delete a replica that its group has not removed")
	authority := flags.String("cacert", "", "with -id: use mutual TLS for Raft and HTTP, and trust the authority in this PEM `file`")
	cert := flags.String("cert", "", "with -cacert: the PEM `file` with the certificate of this host")
	key := flags.String("key", "", "with -cacert: the PEM `file` with its key")
	basePort := flags.Int("base-port", 7100, "without -id: host N has this `port` plus N for Raft, and plus 10 plus N for HTTP; 0: any ports")
	exits := flags.Bool("exit", false, "without -id: exit once the fourth host has its share")
	s.access.AddRaftFlags(flags)
	s.access.AddHTTPFlags(flags)
	if err := flags.Parse(args); err != nil {
		return err
	}
	var err error
	var needID []string
	flags.Visit(func(f *flag.Flag) {
		if strings.HasPrefix(f.Usage, "with -") {
			needID = append(needID, "-"+f.Name)
		}
	})
	switch s.tls, err = loadTLS(*authority, *cert, *key); {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q: see -help", flags.Arg(0))
	case err != nil:
		return err
	case s.groups < 1 || s.groups > maxGroups:
		return fmt.Errorf("-groups is %d: want 1 to %d", s.groups, maxGroups)
	case s.id != "":
		s.log = slog.New(slog.NewTextHandler(stderr, nil))
		return runOne(ctx, s, stdout)
	case len(needID) > 0:
		return fmt.Errorf("the flags %v need -id", needID)
	default:
		return runDemo(ctx, s.access, *basePort, *exits, stdout)
	}
}

// setFounders takes a list that a shell may have read from a file, with the byte order mark of its editor.
func (s *settings) setFounders(saved string) error {
	list, _, err := transform.String(unicode.BOMOverride(transform.Nop), saved)
	if err != nil {
		return err
	}
	s.founders = map[raft.NodeID]string{}
	for item := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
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
	switch {
	case len(s.founders) == 0 || s.httpAddress == "" || s.dir == "":
		return errors.New("-id needs -founders, -http and -dir")
	case s.raftAddress == "":
		return fmt.Errorf("%q is not among the founders %q: a further host needs also -raft", s.id, slices.Sorted(maps.Keys(s.founders)))
	}
	server, err := listen(s)
	if err != nil {
		return err
	}
	if err = server.start(ctx); err == nil {
		fmt.Fprintf(stdout, "%s serves. Its page is at %s%s/raft/\n", s.id, server.peers.scheme, server.httpAddress)
		select {
		case <-ctx.Done():
		case <-server.host.Done():
		case err = <-server.failed:
		}
	}
	return cmp.Or(err, server.stop())
}
