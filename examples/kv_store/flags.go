package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/examples/access"
)

const (
	defaultPeers = "a=127.0.0.1:5001=127.0.0.1:8001,b=127.0.0.1:5002=127.0.0.1:8002,c=127.0.0.1:5003=127.0.0.1:8003"
	anyPort      = "127.0.0.1:0"
)

// member is a node, with its addresses for other nodes and for clients.
type member struct {
	id         raft.NodeID
	raft, http string
}

// options are the values of the flags.
type options struct {
	own     member                 // -id, -raft and -http
	initial []member               // -peers
	local   []member               // the nodes that this process runs
	peers   map[raft.NodeID]string // the Raft addresses in -join, or else in -peers

	join, witness, repair, leaseReads, allowRestore bool
	mayMove                                         bool // no flag has the node's address, so any port will do

	data, raftHost, httpHost      string // the hosts are those to listen on
	segmentBytes, snapshotEntries int
	electionTimeout               time.Duration
	hosts                         []string
	access                        access.Rules
}

// parseFlags exits after -help, and if a flag does not parse. NewNode checks the ids and the numbers.
func parseFlags(args []string) (o options, err error) {
	flags := flag.NewFlagSet("kv_store", flag.ExitOnError)
	flags.StringVar((*string)(&o.own.id), "id", "", "run only this `node`; by default all nodes of -peers run in one process")
	flags.StringVar(&o.own.raft, "raft", "", "`address` for the other nodes; by default the one in -join or -peers")
	flags.StringVar(&o.own.http, "http", "", "`address` for clients; by default the one in -peers")
	peers := flags.String("peers", defaultPeers, "the nodes that create the cluster, the same on each and at every start: `id=raft=http,...`")
	flags.BoolFunc("join", "with -id: join the cluster of these `members`, such as a=127.0.0.1:5001, or create it if they\n"+
		"include this node; without members: wait to be added, which needs -raft and -http", o.setJoin)
	flags.BoolVar(&o.witness, "witness", false, "with -id and -join: vote and keep the log, but no keys and values")
	flags.Func("data", "data `directory`: with -id the node's own, by default <id>.raft; otherwise the parent of each <id>.raft", func(dir string) error {
		if o.data = dir; dir == "" { // as from an unset variable: the node would start without its data
			return errors.New("want a directory")
		}
		return nil
	})
	flags.IntVar(&o.segmentBytes, "segment-bytes", 32<<20, "maximum `size` of a log segment file")
	flags.IntVar(&o.snapshotEntries, "snapshot-entries", 100_000, "take a snapshot and compact the log after this many `commands`, and keep a tenth of them")
	flags.DurationVar(&o.electionTimeout, "election-timeout", 500*time.Millisecond, "replace a leader that is silent for this `time`; use 2s between data centres")
	flags.BoolVar(&o.repair, "repair", true, "set damaged files aside, and get the data from the other members; with -repair=false the node stops")
	flags.BoolVar(&o.leaseReads, "lease-reads", false, "answer ?consistency=lease from the leader's lease, which relies on clocks;\n"+
		"a killed leader is then replaced only after an election timeout")
	flags.BoolVar(&o.allowRestore, "allow-restore", false, "let clients replace all keys and values by a backup, with raftctl replace-state")
	listen := flags.String("listen", "", "listen on this `host`, such as 0.0.0.0, instead of the hosts in the node's addresses")
	hosts := flags.String("hosts", "", "DNS `names` under which clients without a token are served, such as kv-client,kv.example.com;\n"+
		"the host of -http, localhost and IP addresses always work. With -plain-text only browsers need one")
	o.access.AddRaftFlags(flags)
	o.access.AddHTTPFlags(flags)
	_ = flags.Parse(attachJoin(args)) // it exits on an error

	o.raftHost, o.httpHost, o.hosts = *listen, *listen, splitList(*hosts)
	inside := filepath.Join(o.data, string(o.own.id)+".raft")
	_, insideErr := os.Stat(inside)
	_, _, listenErr := net.SplitHostPort(*listen)
	switch {
	case flags.NArg() > 0:
		return o, fmt.Errorf("%q: want flags only", flags.Args())
	case listenErr == nil:
		return o, fmt.Errorf("-listen %s: want a host without a port, such as 0.0.0.0", *listen)
	case strings.ContainsAny(*hosts, ":/"):
		return o, fmt.Errorf("-hosts %s: want names without a scheme or a port", *hosts)
	case o.witness && !o.join:
		return o, errors.New("-witness goes with -id and -join")
	case o.own.id == "" && (o.join || o.own != member{}):
		return o, errors.New("-join, -raft and -http go with -id")
	case o.own.id != "" && o.data != "" && insideErr == nil: // a start in the parent directory would ignore that data
		return o, fmt.Errorf("-data %s: node %s has its data in %s, from a start without -id: pass that directory", o.data, o.own.id, inside)
	}
	if err := o.setPeers(*peers); err != nil {
		return o, fmt.Errorf("-peers: %w", err)
	}
	if o.local = o.initial; o.own.id != "" {
		err = o.completeAddresses()
		o.local = []member{o.own}
	}
	return o, err
}

// attachJoin rewrites "-join MEMBERS" as "-join=MEMBERS", because package flag takes no separate
// argument for a flag that may stand alone.
func attachJoin(args []string) []string {
	for i := 0; i+1 < len(args); i++ {
		if (args[i] == "-join" || args[i] == "--join") && strings.ContainsAny(args[i+1], "=:") && args[i+1][0] != '-' {
			args = slices.Concat(args[:i], []string{"-join=" + args[i+1]}, args[i+2:])
		}
	}
	return args
}

func (o *options) setJoin(list string) error {
	if o.join = list != "false"; list == "true" || !o.join {
		return nil
	}
	o.peers = map[raft.NodeID]string{}
	for _, item := range splitList(list) {
		id, address, _ := strings.Cut(item, "=")
		if !isAddress(address) || cmp.Or(o.peers[raft.NodeID(id)], address) != address {
			return fmt.Errorf("%q: want id=host:port, with one address for each id", item)
		}
		o.peers[raft.NodeID(id)] = address
	}
	return nil
}

func (o *options) setPeers(list string) error {
	peers, seen := map[raft.NodeID]string{}, map[string]bool{}
	for _, item := range splitList(list) {
		f := strings.Split(item, "=")
		if len(f) != 3 || !isAddress(f[1]) || !isAddress(f[2]) {
			return fmt.Errorf("%q: want id=raft=http, such as a=127.0.0.1:5001=127.0.0.1:8001", item)
		}
		for _, field := range f {
			if seen[field] {
				return fmt.Errorf("%q occurs twice", field)
			}
			seen[field] = true
		}
		o.initial, peers[raft.NodeID(f[0])] = append(o.initial, member{raft.NodeID(f[0]), f[1], f[2]}), f[1]
	}
	if !o.join {
		o.peers = peers
	}
	return nil
}

// completeAddresses fills in what -raft and -http leave open, from -join and -peers. With an address
// such as ":8001" the node listens on all interfaces.
func (o *options) completeAddresses() error {
	m, listed := &o.own, find(o.initial, o.own.id)
	if strings.HasPrefix(m.raft, ":") {
		m.raft, o.raftHost = withHost(hostOf(cmp.Or(o.peers[m.id], listed.raft)), m.raft), cmp.Or(o.raftHost, "0.0.0.0")
	}
	sameMachine := listed.http
	if o.join {
		m.raft = cmp.Or(m.raft, o.peers[m.id])
		sameMachine = cmp.Or(m.raft, listed.http)
		o.mayMove = len(o.peers) > 0 && m.raft+m.http == ""
	}
	if strings.HasPrefix(m.http, ":") {
		m.http, o.httpHost = withHost(hostOf(sameMachine), m.http), cmp.Or(o.httpHost, "0.0.0.0")
	}
	if m.raft == "" || m.raft == listed.raft {
		m.raft, m.http = listed.raft, cmp.Or(m.http, listed.http)
	}
	switch {
	case o.mayMove:
		m.raft, m.http = cmp.Or(m.raft, anyPort), cmp.Or(m.http, anyPort)
	case !o.join && listed.id == "":
		return fmt.Errorf("-id %s: -peers has no such node; a new node needs -join", m.id)
	case !o.join && *m != listed:
		return fmt.Errorf("-peers has node %s at -raft %s and -http %s", m.id, listed.raft, listed.http)
	case !isAddress(m.raft) || !isAddress(m.http):
		return fmt.Errorf("-raft %q, -http %q: want host:port for both", m.raft, m.http)
	}
	return nil
}

// listen opens the two ports of a node. If the system chooses a port, m gets that address.
func (o options) listen(m *member) (peers, clients net.Listener, err error) {
	open := func(host string, address *string) net.Listener {
		host = strings.Trim(host, "[]")
		l, e := net.Listen("tcp", withHost(cmp.Or(host, hostOf(*address)), *address))
		if e != nil && o.mayMove {
			*address = anyPort
			l, e = net.Listen("tcp", withHost(cmp.Or(host, hostOf(anyPort)), anyPort))
		}
		if err = errors.Join(err, e); e == nil && *address == anyPort {
			*address = withHost(hostOf(anyPort), l.Addr().String())
		}
		return l
	}
	if peers, clients = open(o.raftHost, &m.raft), open(o.httpHost, &m.http); err != nil {
		err = fmt.Errorf("node %s: %w\nIf a port is in use, choose others with -peers, or with -raft and -http. "+
			"If a host does not lead to this machine yet, add -listen 0.0.0.0", m.id, err)
	}
	return peers, clients, err
}

func (o options) dataDir(id raft.NodeID) string {
	if o.own.id != "" && o.data != "" {
		return o.data
	}
	return filepath.Join(o.data, string(id)+".raft")
}

// find returns the member with an id, or the zero value.
func find(members []member, id raft.NodeID) member {
	if i := slices.IndexFunc(members, func(m member) bool { return m.id == id }); i >= 0 {
		return members[i]
	}
	return member{}
}

// splitList splits at commas and white space, and drops the byte order mark of a list from a file. An empty list has one empty item.
func splitList(list string) []string {
	list = regexp.MustCompile(`\s*=\s*`).ReplaceAllString(strings.Trim(list, "\ufeff, \t\r\n"), "=")
	return regexp.MustCompile(`[\s,]+`).Split(list, -1)
}

// isAddress requires a host as well as a port, because others connect to the address.
func isAddress(address string) bool {
	host, port, _ := net.SplitHostPort(address)
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number > 0 && host != ""
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func withHost(host, address string) string {
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(host, port)
}
