package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// kind is what a row measures, and the first part of its name. [task.measure] has the method of each.
type kind string

const (
	calls       kind = "Call"      // commands with a deadline each, by where and how they are proposed
	propose     kind = "Propose"   // commands, committed and applied on the leader
	read        kind = "Read"      // linearizable reads
	election    kind = "Election"  // from the leader's end to the next one's first write, each time in a new cluster
	failover    kind = "Failover"  // the same in one cluster, whose leaders are started again
	clusterSize kind = "Members"   // commands, by the number of members
	roundTrip   kind = "RoundTrip" // commands, by the round trip between members
	rolling     kind = "Rolling"   // pauses in writes while leaders are stopped and started again
	manyGroups  kind = "Groups"    // commands, by the number of groups on three hosts
	sleeping    kind = "Sleep"     // idle groups on three hosts
	sick        kind = "Sick"      // the time without service after a leader has fallen ill
	features    kind = "Feature"   // commands, with a reader of the feed or with a witness
	witnessSize kind = "Witness"   // the memory and disk of a witness, beside a large state
	move        kind = "Move"      // a large state in a database, which a fourth host gets
	written     kind = "Written"   // the bytes that this library writes for commands in sessions
	tuning      kind = "Tuning"    // the further loads for trying settings with -ours
)

// row is the same work for each of some peers. A field that is zero does not apply.
type row struct {
	Kind        kind
	Bytes       int // of a command
	Callers     int // that block on each command or read
	Outstanding int // commands of four submitters, instead of callers
	Groups      int // on each of three hosts; 0: the row has nodes, or a state
	Members     int // 0: see [row.members]
	StateBytes  int // of the values in a database
	WriteRate   int // bytes of commands per second, beside a large state
	RoundTrip   time.Duration
	On          site // of the callers; "": the leader
	With        feature
	Fault       fault

	// These are not in the name.
	Duration time.Duration // of the measurement; 0: a second
	Trials   int           // changes of the leader in a cell
	Peers    []peerName
}

// The peers of several rows. Each list begins with this library, with which benchstat then compares the others.
var (
	alone      = []peerName{ours}
	libraries  = []peerName{ours, hashicorpWAL, etcdSync, etcdAsync, dragonboatTan}
	forwarders = []peerName{ours, etcdSync, etcdAsync, dragonboatTan}
	patients   = []peerName{ours, hashicorpWAL, etcdSync, dragonboatTan}
	hosted     = []peerName{ours, dragonboatBest}
	withLimit  = and(libraries, limit)
)

func and(peers []peerName, more ...peerName) []peerName { return slices.Concat(peers, more) }

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
)

// rows are all that can be measured. docs/reference/performance.md shows some of them.
var rows = []row{
	{Kind: calls, Bytes: 128, Callers: 256, On: onLeader, With: noFeature, Peers: libraries},
	{Kind: calls, Bytes: 128, Callers: 256, On: onLeader, With: session, Peers: alone},
	{Kind: calls, Bytes: 128, Callers: 256, On: onFollower, With: noFeature, Peers: forwarders},
	{Kind: calls, Bytes: 128, Callers: 256, On: onFollower, With: session, Peers: alone},
	{Kind: calls, Bytes: 128, Callers: 256, On: onAll, With: noFeature, Peers: forwarders},
	{Kind: calls, Bytes: 128, Callers: 256, On: onAll, With: session, Peers: alone},
	{Kind: calls, Bytes: 128, Callers: 256, On: onLeader, With: mutualTLS, Peers: alone},
	{Kind: calls, Bytes: 128, Callers: 1024, Groups: 256, On: onLeader, With: noFeature, Peers: hosted},
	{Kind: calls, Bytes: 128, Callers: 1024, Groups: 256, On: onLeader, With: session, Peers: alone},
	{Kind: calls, Bytes: 128, Callers: 1024, Groups: 256, On: onFollower, With: noFeature, Peers: hosted},
	{Kind: calls, Bytes: 128, Callers: 1024, Groups: 256, On: onFollower, With: session, Peers: alone},
	{Kind: calls, Bytes: 128, Callers: 1024, Groups: 256, On: onAll, With: noFeature, Peers: hosted},
	{Kind: calls, Bytes: 128, Callers: 1024, Groups: 256, On: onAll, With: session, Peers: alone},
	{Kind: calls, Bytes: 128, Callers: 1024, Groups: 256, On: onLeader, With: mutualTLS, Peers: alone},

	{Kind: propose, Bytes: 128, Callers: 1, Peers: withLimit},
	{Kind: propose, Bytes: 128, Callers: 16, Peers: withLimit},
	{Kind: propose, Bytes: 128, Callers: 256, Peers: withLimit},
	{Kind: propose, Bytes: 128, Callers: 4096, Peers: withLimit},
	{Kind: propose, Bytes: 128, Outstanding: 4096, Peers: withLimit},
	{Kind: propose, Bytes: kib, Callers: 256, Peers: withLimit},
	{Kind: propose, Bytes: 64 * kib, Callers: 16, Peers: withLimit},

	{Kind: read, Callers: 1, On: onLeader, Peers: and(withLimit, hashicorpVerify)},
	{Kind: read, Callers: 256, On: onLeader, Peers: and(withLimit, hashicorpVerify)},
	{Kind: read, Callers: 256, On: onFollower, Peers: and(forwarders, limit)},

	{Kind: election, Bytes: 128, Callers: 16, Fault: killed, Trials: 4, Peers: libraries},
	{Kind: election, Bytes: 128, Callers: 16, Fault: frozen, Trials: 4, Peers: libraries},

	{Kind: clusterSize, Bytes: 128, Callers: 256, Members: 3, Peers: alone},
	{Kind: clusterSize, Bytes: 128, Callers: 256, Members: 5, Peers: alone},
	{Kind: clusterSize, Bytes: 128, Callers: 256, Members: 7, Peers: alone},

	{Kind: roundTrip, Bytes: 128, Callers: 1, RoundTrip: 5 * time.Millisecond, Peers: alone},
	{Kind: roundTrip, Bytes: 128, Callers: 256, RoundTrip: 5 * time.Millisecond, Peers: alone},
	{Kind: roundTrip, Bytes: 128, Callers: 1, RoundTrip: 50 * time.Millisecond, Peers: alone},
	{Kind: roundTrip, Bytes: 128, Callers: 256, RoundTrip: 50 * time.Millisecond, Peers: alone},

	{Kind: rolling, Bytes: 128, Callers: 16, Trials: 8, Peers: alone},
	{Kind: failover, Bytes: 128, Callers: 16, Fault: killed, Trials: 40, Peers: alone},

	// A command may take a tenth of a second here, so the cells are longer.
	{Kind: manyGroups, Bytes: 128, Callers: 1024, Groups: 1, Duration: 5 * time.Second, Peers: and(hosted, plain)},
	{Kind: manyGroups, Bytes: 128, Callers: 1024, Groups: 16, Duration: 5 * time.Second, Peers: hosted},
	{Kind: manyGroups, Bytes: 128, Callers: 1024, Groups: 256, Duration: 5 * time.Second, Peers: hosted},
	{Kind: manyGroups, Bytes: 128, Callers: 1024, Groups: 1000, Duration: 5 * time.Second, Peers: hosted},

	{Kind: sleeping, Bytes: 128, Groups: 1000, Duration: 5 * time.Second, Peers: hosted},
	{Kind: sleeping, Bytes: 128, Groups: 10_000, Duration: 5 * time.Second, Peers: hosted},

	{Kind: sick, Bytes: 2000, Fault: smallMTU, Duration: 12 * time.Second, Peers: patients},
	{Kind: sick, Bytes: 2000, Fault: lowBandwidth, Duration: 12 * time.Second, Peers: patients},
	{Kind: sick, Bytes: 2000, Fault: deaf, Duration: 12 * time.Second, Peers: patients},
	{Kind: sick, Bytes: 2000, Fault: slowDisk, Duration: 12 * time.Second, Peers: patients},
	{Kind: sick, Bytes: 2000, Fault: slowApply, Duration: 12 * time.Second, Peers: patients},

	{Kind: features, Bytes: 128, Callers: 1, With: noFeature, Duration: 2 * time.Second, Peers: alone},
	{Kind: features, Bytes: 128, Callers: 1, With: readerOnLeader, Duration: 2 * time.Second, Peers: alone},
	{Kind: features, Bytes: 128, Callers: 1, With: readerOnFollower, Duration: 2 * time.Second, Peers: alone},
	{Kind: features, Bytes: 128, Callers: 1, With: witness, Duration: 2 * time.Second, Peers: alone},
	{Kind: features, Bytes: 128, Callers: 256, With: noFeature, Duration: 2 * time.Second, Peers: alone},
	{Kind: features, Bytes: 128, Callers: 256, With: readerOnLeader, Duration: 2 * time.Second, Peers: alone},
	{Kind: features, Bytes: 128, Callers: 256, With: readerOnFollower, Duration: 2 * time.Second, Peers: alone},
	{Kind: features, Bytes: 128, Callers: 256, With: witness, Duration: 2 * time.Second, Peers: alone},

	{Kind: witnessSize, Bytes: valueBytes, Callers: 256, StateBytes: gib, WriteRate: 8 * mib, With: witness, Duration: 20 * time.Second, Peers: alone},
	{Kind: witnessSize, Bytes: valueBytes, Callers: 256, StateBytes: gib, WriteRate: 8 * mib, With: lateWitness, Duration: 20 * time.Second, Peers: alone},

	// The duration is that of the writes before the move.
	{Kind: move, Bytes: valueBytes, Callers: 256, StateBytes: 4 * gib, WriteRate: 8 * mib, Duration: 10 * time.Second, Peers: and(hosted, pipe)},
	{Kind: move, Bytes: valueBytes, Callers: 256, StateBytes: 400 * mib, WriteRate: 8 * mib, Duration: 10 * time.Second, Peers: alone},
	{Kind: move, Bytes: valueBytes, Callers: 256, StateBytes: 4 * gib, WriteRate: 8 * mib, With: rateLimit, Duration: 10 * time.Second, Peers: alone},
	{Kind: move, Bytes: valueBytes, StateBytes: 400 * mib, RoundTrip: 70 * time.Millisecond, Peers: alone},
	{Kind: written, Bytes: valueBytes, Callers: 64, StateBytes: 2 * gib, Peers: alone},

	{Kind: tuning, Bytes: kib, Outstanding: 4096, Peers: alone},
	{Kind: tuning, Bytes: 64 * kib, Callers: 1, Peers: alone},
	{Kind: tuning, Bytes: 64 * kib, Callers: 16, Peers: alone},
	{Kind: tuning, Bytes: 64 * kib, Callers: 256, Peers: alone},
}

// members returns the number of nodes or hosts.
func (r row) members() int {
	if r.Kind == move {
		return newcomer + 1
	}
	return cmp.Or(r.Members, 3)
}

// groups returns the number of groups on each host, or 0 if the row has nodes.
func (r row) groups() int {
	if r.StateBytes > 0 {
		return 1
	}
	return r.Groups
}

func (r row) duration() time.Duration { return cmp.Or(r.Duration, time.Second) }

// name returns the kind, and a part for each field that applies. benchstat selects and groups by their keys.
func (r row) name() string {
	return strings.Join([]string{
		string(r.Kind), part("size", byteSize(r.Bytes)), part("callers", r.Callers), part("outstanding", r.Outstanding),
		part("groups", r.Groups), part("members", r.Members), part("state", byteSize(r.StateBytes)),
		part("writes", byteSize(r.WriteRate)), part("rtt", r.RoundTrip), part("on", r.On), part("with", r.With),
		part("fault", r.Fault),
	}, "")
}

func part[T comparable](key string, value T) string {
	var zero T
	if value == zero {
		return ""
	}
	return fmt.Sprintf("/%s=%v", key, value)
}

// byteSize is printed in the largest unit that divides it.
type byteSize int

func (b byteSize) String() string {
	units := []string{"B", "KiB", "MiB", "GiB"}
	for len(units) > 1 && b%kib == 0 {
		b, units = b/kib, units[1:]
	}
	return fmt.Sprintf("%d%s", int(b), units[0])
}

// chooseRows returns the rows with only those peers whose cells have a name that matches an expression.
func chooseRows(expression string) (chosen []row, err error) {
	pattern, err := regexp.Compile(expression)
	if err != nil {
		return nil, fmt.Errorf("-rows: %w", err)
	}
	for _, r := range rows {
		r.Peers = slices.DeleteFunc(slices.Clone(r.Peers), func(p peerName) bool { return !pattern.MatchString(cell{r, p}.name()) })
		if len(r.Peers) > 0 {
			chosen = append(chosen, r)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no cell matches %q: -list prints their names", expression)
	}
	return chosen, nil
}
