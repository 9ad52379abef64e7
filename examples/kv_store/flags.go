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
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/examples/access"
)

const defaultPeers = "a=127.0.0.1:5001=127.0.0.1:8001,b=127.0.0.1:5002=127.0.0.1:8002,c=127.0.0.1:5003=127.0.0.1:8003"

const usage = `Usage:
  kv_store                  three nodes in one process
  kv_store -id a            one of the three; run the others in other terminals
  kv_store -id a -raft 127.0.0.1:5001 -http 127.0.0.1:8001 -peers a=127.0.0.1:5001=127.0.0.1:8001,...
  kv_store -id d -join a=127.0.0.1:5001
                            a fourth node, which joins the cluster of node a automatically
  kv_store -id kv-0 -http kv-0:8001 -join kv-0=kv-0:5001,kv-1=kv-1:5001,kv-2=kv-2:5001 \
           -key-file raft.key -token-file http.token
                            the same -join for all members: they create the cluster together,
                            or join it, with or without data
  kv_store -id d -raft 127.0.0.1:5004 -http 127.0.0.1:8004 -join
                            a node that waits until POST /members adds it
  kv_store -id c -witness -join a=127.0.0.1:5001,b=127.0.0.1:5002,c=127.0.0.1:5003
                            a witness: it votes and keeps the log, but no keys and values;
                            start a and b with the same -join, and without -witness

Without -key-file only nodes on this machine reach the Raft port, and without
-token-file only clients on this machine are served. "raftctl keygen" makes both.

Each node keeps its data in its own directory, a.raft for node a, and resumes
from there after a restart, however it stopped. The first start creates the
directory, and waits for all nodes of -peers, which create the cluster. Later
starts need the same directory and the same -peers. A node whose directory is lost
or damaged gets the data from the others, and rejoins by itself.
The process of a removed node exits with status 0. Periodically, or on request,
a node writes all keys and values to a snapshot in its directory, and discards
the commands that the snapshot covers.

Any node answers reads itself. By default a read sees all earlier writes, and relies
on no clock. With -lease-reads, ?consistency=lease is cheaper, but relies on clocks.
?consistency=stale contacts no other node. ?max-staleness=2s and ?min-index=N limit
how stale a read may be. Writes go to the leader. A write may be retried, and is
executed once, if its Idempotency-Key has the number of a session from POST /sessions.

`

// errHelp means that -help was given, and the usage has been printed.
var errHelp = flag.ErrHelp

// member is one node of the cluster.
type member struct {
	id   raft.NodeID
	raft string // where the other nodes reach it
	http string // where clients reach it
}

// options holds the values of the flags.
type options struct {
	members   []member               // the founders of the cluster, in the order of -peers
	local     []member               // the nodes that this process runs
	single    bool                   // -id was given
	join      bool                   // -join: the node does not found the cluster of -peers
	joinPeers map[raft.NodeID]string // the members of -join, which are asked to admit the node
	witness   bool                   // -witness
	data      string                 // -data
	segment   int                    // -segment-bytes; 0: raft's default
	entries   int                    // -snapshot-entries; 0: raft's default
	repair    bool                   // -repair
	leases    bool                   // -lease-reads
	restore   bool                   // -allow-restore
	mayMove   bool                   // -join without an address for this node, so it may use any port
	hosts     []string               // -hosts
	access    access.Rules           // -key-file, -token-file and -plain-text
	listen    [2]string              // the hosts to listen on for nodes and for clients; empty: that of the address
}

// config returns the configuration of one node.
func (o options) config(id raft.NodeID) raft.Config {
	peers := o.peers()
	config := raft.NewConfig(id, peers[id], peers)
	if o.join {
		m := o.local[0]
		config = raft.NewConfig(id, m.raft, o.joinPeers)
		config.Metadata, config.Witness = []byte(m.http), o.witness
	}
	config.Admit = admit
	config.DataDir = o.dataDir(id)
	config.Repair = o.repair
	config.ForwardAll = true     // for the page and raftctl on a follower
	config.LeaseReads = o.leases // only reads with ?consistency=lease use it
	config.SegmentBytes = o.segment
	config.SnapshotEntries = o.entries
	config.TrailingEntries = (o.entries + 9) / 10
	config.MaxCommandBytes = maxCommandBytes
	return config
}

// admit lets in the members, and also any node with -join, which shows in the HTTP address that it announces. So a removed
// node of -peers stays out if something restarts it.
func admit(_ context.Context, r raft.JoinRequest) error {
	if r.Current == nil && len(r.Member.Metadata) == 0 {
		return errors.New("it is no member: start it with -join, or add it")
	}
	return nil
}

// dataDir returns a node's data directory. With -id that is -data itself, and otherwise <id>.raft below -data.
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

// parseFlags parses the command line. On failure it writes all problems and the usage to stderr, and returns an error.
func parseFlags(args []string, stderr io.Writer) (options, error) {
	flags := flag.NewFlagSet("kv_store", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() {
		io.WriteString(stderr, usage)
		flags.PrintDefaults()
	}
	id := flags.String("id", "", "the `node` that this process runs; empty: all of them")
	raftAddress := flags.String("raft", "", "`address` for the other nodes; by default the one in -peers, which it must match without -join")
	httpAddress := flags.String("http", "", "`address` for clients; by default the one in -peers, which it must match without -join")
	var join joinFlag
	flags.Var(&join, "join", "with -id: join the cluster of these `members`, such as a=127.0.0.1:5001;\n"+
		"without members: wait to be added, which needs -raft and -http")
	witness := flags.Bool("witness", false, "with -id and -join: vote and keep the log, but no keys and values, so that two other\n"+
		"nodes survive the loss of one machine; clients are redirected to the leader")
	data := flags.String("data", "", "data `directory`: with -id, the node's own, by default <id>.raft;\n"+
		"without -id, the parent of each node's <id>.raft, by default the working directory")
	segment := flags.Int("segment-bytes", 32<<20, "maximum `size` of a log segment file")
	entries := flags.Int("snapshot-entries", 100_000, "take a snapshot and compact the log after this many `commands`, and keep a tenth of them")
	repair := flags.Bool("repair", true, "set a damaged log or snapshot aside, and get the data from the other members;\n"+
		"with -repair=false the node stops instead")
	leases := flags.Bool("lease-reads", false, "answer ?consistency=lease from the leader's lease; a killed leader is then replaced\n"+
		"only after an election timeout")
	restore := flags.Bool("allow-restore", false, "let clients replace all keys and values by a backup, with raftctl replace-state")
	listen := flags.String("listen", "", "listen on this `host`, such as 0.0.0.0, instead of the hosts in the node's addresses")
	hosts := flags.String("hosts", "", "additional DNS `names` under which clients without a token are served, such as kv-client,kv.example.com;\n"+
		"the host of -http, localhost and IP addresses always work")
	peers := flags.String("peers", defaultPeers, "the nodes that create the cluster, the same on each: `id=raft=http,...`")
	var rules access.Rules
	rules.AddRaftFlags(flags)
	rules.AddHTTPFlags(flags)
	if err := flags.Parse(join.attach(args)); err != nil {
		return options{}, err // the flag package has written it
	}
	var problems []error
	problem := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if flags.NArg() > 0 {
		problem("%q: want flags only", flags.Args())
	}
	flags.Visit(func(f *flag.Flag) {
		if f.Name == "data" && *data == "" { // as from an unset variable: the node would start without its data
			problem("-data is empty: want a directory")
		}
	})
	members, err := parsePeers(*peers)
	if err != nil {
		problems = append(problems, err)
	}
	o := options{
		members: members, single: *id != "", join: join.isSet, joinPeers: join.members, witness: *witness, data: *data,
		segment: *segment, entries: *entries, repair: *repair, leases: *leases, restore: *restore, listen: [2]string{*listen, *listen},
		access: rules,
	}
	if _, _, err := net.SplitHostPort(*listen); err == nil {
		problem("-listen %s: want a host without a port, such as 0.0.0.0", *listen)
	}
	if o.witness && !o.join {
		problem("-witness goes with -id and -join: a witness joins a cluster of other nodes")
	}
	if *hosts != "" {
		o.hosts = splitList(*hosts)
	}
	if strings.ContainsAny(*hosts, ":/") {
		problem("-hosts %s: want names without a scheme or a port", *hosts)
	}
	o.fillHosts(raft.NodeID(*id), raftAddress, httpAddress)
	o.mayMove = len(o.joinPeers) > 0 && *raftAddress+*httpAddress+o.joinPeers[raft.NodeID(*id)] == ""
	var localErr error
	if o.local, localErr = o.localMembers(raft.NodeID(*id), *raftAddress, *httpAddress); localErr != nil {
		problems = append(problems, localErr)
	}
	if err == nil && !(o.join && localErr != nil) {
		// raft checks the rest, for example the ids. NewNode does no I/O, so creating a node only for its error is cheap.
		one := members[0]
		if o.join {
			one = o.local[0]
		}
		config := o.config(one.id)
		if config.Address == anyPort {
			config.Address = "127.0.0.1:1" // a placeholder until the node listens
		}
		if _, err := raft.NewNode(config, machineFor(config, newStore()), raft.NewTCPTransport(nil, 0, o.access.TCPOptions()...)); err != nil {
			problems = append(problems, err)
		}
	}
	if o.single && o.data != "" {
		// A fresh start in the parent directory would ignore the existing data.
		inside := filepath.Join(o.data, *id+".raft")
		if _, err := os.Stat(inside); err == nil {
			problem("-data %s: node %s has its data in %s, from a start without -id: pass that directory", o.data, *id, inside)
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

// fillHosts completes addresses such as ":8001". The node listens on all interfaces there, and others
// reach it at the host that -join, -raft or -peers has for it.
func (o *options) fillHosts(id raft.NodeID, raftAddress, httpAddress *string) {
	founder, _ := o.founder(id)
	for use, address := range []*string{raftAddress, httpAddress} {
		host := cmp.Or(hostOf(o.joinPeers[id]), hostOf([]string{founder.raft, founder.http}[use]))
		if o.join {
			host = cmp.Or(hostOf(*raftAddress), host)
		}
		if *address = strings.TrimSpace(*address); strings.HasPrefix(*address, ":") && host != "" {
			*address, o.listen[use] = withHost(host, *address), cmp.Or(o.listen[use], "0.0.0.0")
		}
	}
}

// listenAddress returns where to listen for an address. use is 0 for nodes, and 1 for clients.
func (o options) listenAddress(use int, address string) string {
	return withHost(cmp.Or(strings.Trim(o.listen[use], "[]"), hostOf(address)), address)
}

// hostOf returns the host of an address, or "" if that is malformed.
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func withHost(host, address string) string {
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(host, port)
}

// founder returns the node of -peers with an id.
func (o options) founder(id raft.NodeID) (member, bool) {
	if i := slices.IndexFunc(o.members, func(m member) bool { return m.id == id }); i >= 0 {
		return o.members[i], true
	}
	return member{}, false
}

// localMembers returns the nodes that this process runs: one that joins, one of -peers, or all of -peers if
// id is empty.
func (o options) localMembers(id raft.NodeID, raftAddress, httpAddress string) ([]member, error) {
	raftAddress = cmp.Or(raftAddress, o.joinPeers[id])
	m, isFounder := o.founder(id)
	if isFounder && cmp.Or(raftAddress, m.raft) == m.raft { // a founder keeps its ports, even with -join if they are free
		raftAddress, httpAddress = m.raft, cmp.Or(httpAddress, m.http)
	}
	switch {
	case o.join && id == "":
		return nil, errors.New("-join goes with -id, -raft and -http")
	case len(o.joinPeers) > 0 && raftAddress+httpAddress == "":
		return []member{{id, anyPort, anyPort}}, nil
	case o.join:
		err := errors.Join(prefixError("-raft", checkAddress(raftAddress)), prefixError("-http", checkAddress(httpAddress)))
		return []member{{id, raftAddress, httpAddress}}, err
	case id == "" && raftAddress+httpAddress != "":
		return o.members, errors.New("-raft and -http go with -id; without it, -peers has the addresses")
	case id == "":
		return o.members, nil
	}
	if !isFounder {
		return nil, fmt.Errorf("-id %s: -peers has no such node; a new node needs -join", id)
	}
	var problems []error
	if raftAddress != "" && raftAddress != m.raft {
		problems = append(problems, fmt.Errorf("-raft %s: -peers has node %s at %s", raftAddress, id, m.raft))
	}
	if httpAddress != "" && httpAddress != m.http {
		problems = append(problems, fmt.Errorf("-http %s: -peers has node %s at %s", httpAddress, id, m.http))
	}
	return []member{m}, errors.Join(problems...)
}

// anyPort lets the system choose a local port. The port may differ at each start, because the node announces
// it to the others.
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
	for _, part := range splitList(value) {
		id, address, _ := strings.Cut(part, "=")
		if before := j.members[raft.NodeID(id)]; before != "" && before != address {
			return fmt.Errorf("%q occurs twice", id)
		}
		if err := checkAddress(address); err != nil {
			return fmt.Errorf("%q: want id=address, such as a=127.0.0.1:5001: %w", part, err)
		}
		j.members[raft.NodeID(id)] = address
	}
	return nil
}

// attach rewrites "-join MEMBERS" as "-join=MEMBERS". Package flag accepts no separate argument for a flag
// that may stand alone.
func (*joinFlag) attach(args []string) []string {
	args = slices.Clone(args)
	for i := 0; i+1 < len(args); i++ {
		if (args[i] == "-join" || args[i] == "--join") && strings.ContainsAny(args[i+1], "=:") && args[i+1][0] != '-' {
			args[i] += "=" + args[i+1]
			args = slices.Delete(args, i+1, i+2)
		}
	}
	return args
}

var (
	listSeparator = regexp.MustCompile(`[\s,]+`)
	equalSign     = regexp.MustCompile(`\s*=\s*`)
)

// splitList splits at commas and white space. An empty list has one empty item, which callers refuse.
func splitList(list string) []string {
	return listSeparator.Split(strings.Trim(equalSign.ReplaceAllString(list, "="), ", \t\r\n"), -1)
}

// prefixError prefixes err with what, unless err is nil.
func prefixError(what string, err error) error {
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
	for _, part := range splitList(s) {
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

// checkAddress requires a port, and also a host, because others connect to the address.
func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%w: want host:port, without a scheme, and IPv6 in brackets", err)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" {
		return fmt.Errorf("address %s: want a host and a port from 1 to 65535", address)
	}
	return nil
}
