package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/raft/raft"
)

const defaultPeers = "a=127.0.0.1:5001=127.0.0.1:8001,b=127.0.0.1:5002=127.0.0.1:8002,c=127.0.0.1:5003=127.0.0.1:8003"

const usage = `Usage:
  kv_store                  three nodes in one process
  kv_store -id a            one node of them; run the others in other terminals
  kv_store -id a -raft 127.0.0.1:5001 -http 127.0.0.1:8001 -peers a=127.0.0.1:5001=127.0.0.1:8001,...
  kv_store -id d -join a=127.0.0.1:5001
                            a fourth one, which joins the cluster of a by itself
  kv_store -id kv-0 -http kv-0:8001 -join kv-0=kv-0:5001,kv-1=kv-1:5001,kv-2=kv-2:5001
                            the same for all members: they found the cluster together, or
                            join it, with data or without
  kv_store -id d -raft 127.0.0.1:5004 -http 127.0.0.1:8004 -join
                            one that waits until POST /members adds it

Each node keeps its data in a directory of its own, a.raft for node a, and goes
on from there when it is started again, however it ended before. The first start
makes the directory, and -peers says who founds the cluster. Later starts want
the same directory and the same -peers. A node whose directory is lost does not
count any more: start it with -join and another member, and it comes back by itself.
The process of a node that is taken out ends, with exit status 0. From
time to time, or when it is asked to, a node writes all keys and values to a
snapshot there, and forgets the commands that led to them.

Any node answers reads by itself. By default they see all that was written before,
and rely on no clock; ?consistency=lease is cheaper and does rely on clocks,
?consistency=stale asks nobody, ?max-staleness=2s and ?min-index=N bound what may be
missed. Writes go to the leader. Those under an Idempotency-Key, with the number of a
session that POST /sessions has opened, may be sent again, and are executed once.

`

// errHelp says that the usage was asked for, and has been printed.
var errHelp = flag.ErrHelp

// member is one node of the cluster.
type member struct {
	id   raft.NodeID
	raft string // where the other nodes reach it
	http string // where clients reach it
}

// options are what the flags say.
type options struct {
	members []member               // who founded the cluster, in the order of -peers
	local   []member               // those that this process runs
	single  bool                   // -id was given
	join    bool                   // -join: it is no founder, or not as such
	ask     map[raft.NodeID]string // whom -join names: they are asked to take the node in
	data    string                 // -data
	segment int                    // -segment-bytes; 0: as raft has it
	entries int                    // -snapshot-entries; 0: as raft has it
	repair  bool                   // -repair
}

// config returns the configuration of one node.
func (o options) config(id raft.NodeID) raft.Config {
	peers := o.peers()
	config := raft.NewConfig(id, peers[id], peers)
	if o.join {
		m := o.local[0]
		config = raft.Config{ID: id, Address: m.raft, Join: true, Peers: o.ask, Metadata: []byte(m.http)}
	}
	config.Admit = func(context.Context, raft.JoinRequest) error { return nil } // whoever reaches the port
	config.DataDir = o.dataDir(id)
	config.Repair = o.repair
	config.LeaseReads = true // only reads with ?consistency=lease use it
	config.SegmentBytes = o.segment
	config.SnapshotEntries = o.entries
	config.TrailingEntries = (o.entries + 9) / 10
	config.MaxCommandBytes = maxCommandBytes
	return config
}

// dataDir returns where a node keeps its data: in -data itself if that is for one
// node, else in a directory of its own name there.
func (o options) dataDir(id raft.NodeID) string {
	if o.single && o.data != "" {
		return o.data
	}
	return filepath.Join(o.data, string(id)+".raft")
}

// dataDirs returns where the nodes of this process keep their data.
func (o options) dataDirs() []string {
	var dirs []string
	for _, m := range o.local {
		dirs = append(dirs, o.dataDir(m.id))
	}
	return dirs
}

func (o options) peers() map[raft.NodeID]string {
	peers := map[raft.NodeID]string{}
	for _, m := range o.members {
		peers[m.id] = m.raft
	}
	return peers
}

// parseFlags reads the command line. If that does not work, it writes all
// problems at once and the usage to stderr, and returns an error.
func parseFlags(args []string, stderr io.Writer) (options, error) {
	flags := flag.NewFlagSet("kv_store", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() {
		io.WriteString(stderr, usage)
		flags.PrintDefaults()
	}
	id := flags.String("id", "", "the `node` that this process runs; empty: all of them")
	raftAddress := flags.String("raft", "", "`address` for the other nodes, as in -peers, which is the default")
	httpAddress := flags.String("http", "", "`address` for clients, as in -peers, which is the default")
	var join joinFlag
	flags.Var(&join, "join", "with -id: join the cluster of these `members`, such as a=127.0.0.1:5001;\nwith none: wait to be added to it, which needs -raft and -http")
	data := flags.String("data", "", "`directory` with the data: with -id that of the node, by default <id>.raft;\nwithout, the one that holds <id>.raft of each node, by default the working directory")
	segment := flags.Int("segment-bytes", 32<<20, "the `size` up to which the files grow that the log consists of")
	entries := flags.Int("snapshot-entries", 100_000, "take a snapshot and compact the log after so many `commands`, and keep a tenth of them")
	repair := flags.Bool("repair", false, "set a damaged log or snapshot aside, and get the data from the other members")
	peers := flags.String("peers", defaultPeers, "the nodes that found the cluster, the same on each: `id=raft=http,...`")
	if err := flags.Parse(join.attach(args)); err != nil {
		return options{}, err // the flag package has written it
	}
	var problems []error
	problem := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if flags.NArg() > 0 {
		problem("%q: want flags only", flags.Args())
	}
	members, err := parsePeers(*peers)
	if err != nil {
		problems = append(problems, err)
	}
	o := options{members: members, single: *id != "", join: join.isSet, ask: join.members, data: *data, segment: *segment, entries: *entries, repair: *repair}
	var localErr error
	if o.local, localErr = o.pick(raft.NodeID(*id), *raftAddress, *httpAddress); localErr != nil {
		problems = append(problems, localErr)
	}
	if err == nil && !(o.join && localErr != nil) {
		// The rest is raft's business: it checks ids, for example. NewNode does no
		// I/O, so making a node only for its error is cheap.
		one := members[0]
		if o.join {
			one = o.local[0]
		}
		config := o.config(one.id)
		if config.Address == anyPort {
			config.Address = "127.0.0.1:1" // it gets one when the node listens
		}
		if _, err := raft.NewNode(config, newStore(), raft.NewTCPTransport(nil, 0)); err != nil {
			problems = append(problems, err)
		}
	}
	if o.single && o.data != "" {
		// To begin anew beside the data would be to lose it.
		inside := filepath.Join(o.data, *id+".raft")
		if _, err := os.Stat(inside); err == nil {
			problem("-data %s: node %s has its data in %s, from a start without -id: name that", o.data, *id, inside)
		}
	}
	if len(problems) == 0 {
		return o, nil
	}
	err = errors.Join(problems...)
	fmt.Fprintf(stderr, "kv_store: bad flags:\n  %s\n\n", strings.ReplaceAll(err.Error(), "\n", "\n  "))
	flags.Usage()
	return options{}, err
}

// pick returns the nodes that this process runs: one that joins, one of -peers, or
// with an empty id all of these.
func (o options) pick(id raft.NodeID, raftAddress, httpAddress string) ([]member, error) {
	raftAddress = cmp.Or(raftAddress, o.ask[id])
	switch {
	case o.join && id == "":
		return nil, errors.New("-join goes with -id, -raft and -http")
	case len(o.ask) > 0 && raftAddress+httpAddress == "":
		return []member{{id, anyPort, anyPort}}, nil
	case o.join:
		err := errors.Join(named("-raft", checkAddress(raftAddress)), named("-http", checkAddress(httpAddress)))
		return []member{{id, raftAddress, httpAddress}}, err
	case id == "" && raftAddress+httpAddress != "":
		return o.members, errors.New("-raft and -http go with -id; without it, -peers has the addresses")
	case id == "":
		return o.members, nil
	}
	i := slices.IndexFunc(o.members, func(m member) bool { return m.id == id })
	if i < 0 {
		return nil, fmt.Errorf("-id %s: -peers has no such node; one that is to join the others takes -join", id)
	}
	m := o.members[i]
	var problems []error
	if raftAddress != "" && raftAddress != m.raft {
		problems = append(problems, fmt.Errorf("-raft %s: -peers has node %s at %s", raftAddress, id, m.raft))
	}
	if httpAddress != "" && httpAddress != m.http {
		problems = append(problems, fmt.Errorf("-http %s: -peers has node %s at %s", httpAddress, id, m.http))
	}
	return []member{m}, errors.Join(problems...)
}

// anyPort is an address of this machine for a node whose port nobody need know beforehand. It may be
// another one at each start: the node tells the others.
const anyPort = "127.0.0.1:0"

// joinFlag is -join, with or without members to ask.
type joinFlag struct {
	isSet   bool
	members map[raft.NodeID]string
}

func (j *joinFlag) IsBoolFlag() bool { return true }
func (j *joinFlag) String() string   { return "" }

func (j *joinFlag) Set(value string) error {
	if j.isSet = value != "false"; value == "true" || !j.isSet {
		return nil
	}
	j.members = map[raft.NodeID]string{}
	for part := range strings.SplitSeq(value, ",") {
		id, address, _ := strings.Cut(part, "=")
		if err := checkAddress(address); err != nil {
			return fmt.Errorf("%q: want id=address, such as a=127.0.0.1:5001: %w", part, err)
		}
		j.members[raft.NodeID(id)] = address
	}
	return nil
}

// attach joins the flag with the members behind it: those of package flag that may stand alone take no
// argument otherwise.
func (*joinFlag) attach(args []string) []string {
	args = slices.Clone(args)
	for i := 0; i+1 < len(args); i++ {
		if (args[i] == "-join" || args[i] == "--join") && strings.Contains(args[i+1], "=") && args[i+1][0] != '-' {
			args[i] += "=" + args[i+1]
			args = slices.Delete(args, i+1, i+2)
		}
	}
	return args
}

// named says what an error is about.
func named(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// parsePeers reads id=raft=http,... and reports every problem.
func parsePeers(s string) ([]member, error) {
	var members []member
	var problems []error
	seen := map[string]bool{}
	for part := range strings.SplitSeq(s, ",") {
		fields := strings.Split(part, "=")
		if len(fields) != 3 {
			problems = append(problems, fmt.Errorf("-peers: %q: want id=raft=http, such as a=127.0.0.1:5001=127.0.0.1:8001", part))
			continue
		}
		for i, field := range fields {
			if seen[field] && field != "" {
				problems = append(problems, fmt.Errorf("-peers: %q occurs twice", field))
			}
			seen[field] = true
			if err := checkAddress(field); i > 0 && err != nil {
				problems = append(problems, fmt.Errorf("-peers: node %q: %w", fields[0], err))
			}
		}
		members = append(members, member{raft.NodeID(fields[0]), fields[1], fields[2]})
	}
	return members, errors.Join(problems...)
}

// checkAddress wants a host, since it is where others connect to, and a port.
func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" {
		return fmt.Errorf("address %s: want a host and a port from 1 to 65535", address)
	}
	return nil
}
