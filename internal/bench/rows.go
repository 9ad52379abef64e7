package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// kind is what a row measures.
type kind string

const (
	propose      kind = "propose"       // commands, committed and applied on the leader
	leaderRead   kind = "read/leader"   // linearizable reads on the leader
	followerRead kind = "read/follower" // and on another node
	leaseRead    kind = "read/lease"    // by the leader's clock
	calls        kind = "calls"         // commands with a deadline each, by where and how they are proposed
	election     kind = "election"      // from the leader's end to the next one's first write
	restart      kind = "restart"       // from three processes' start to all of a long log applied
	lag          kind = "lag"           // commands while one follower is dead
	beside       kind = "beside"        // commands beside large ones of others
	clusterSize  kind = "members"       // commands, by the number of members
	roundTrip    kind = "roundtrip"     // commands, by the round trip between members
	rolling      kind = "rolling"       // pauses in writes while leaders are stopped and started again
	failover     kind = "failover"      // elections in one cluster whose leaders are killed and started again
	manyGroups   kind = "groups"        // commands, by the number of groups on three hosts
	sleeping     kind = "sleep"         // idle groups on three hosts
	sick         kind = "sick"          // the time without service after a leader has fallen ill
	move         kind = "move"          // a large state in a database, which a fourth host gets
	features     kind = "features"      // commands, with a reader of the feed or with a witness
	witnessSize  kind = "witness"       // the memory and disk of a witness, beside a large state
)

// oursOnly reports whether rows of the kind are measured for this library only.
func (k kind) oursOnly() bool {
	return k == clusterSize || k == roundTrip || k == rolling || k == failover
}

// row is one line of the tables: the same work for every peer.
type row struct {
	Kind     kind `json:"kind"`
	Bytes    int  `json:"bytes"`              // of a command
	Callers  int  `json:"callers,omitempty"`  // callers that block on each command or read
	Window   int  `json:"window,omitempty"`   // or commands outstanding, of four submitters
	InMemory bool `json:"inMemory,omitempty"` // the logs are in memory: what remains is CPU
	Commands int  `json:"commands,omitempty"` // a number of commands, instead of a duration
	Trials   int  `json:"trials,omitempty"`   // changes of the leader in a cell
	Frozen   bool `json:"frozen,omitempty"`   // the leader is stopped, not killed
	Drawn    bool `json:"drawn,omitempty"`    // in the picture, too

	Members   int           `json:"members,omitempty"`   // 0: three
	Groups    int           `json:"groups,omitempty"`    // on each host; 0: the row has nodes, not hosts
	RoundTrip time.Duration `json:"roundTrip,omitempty"` // added between any two members
	Illness   int           `json:"illness,omitempty"`   // which of illnesses the leader gets, from 1

	At      site `json:"at,omitempty"`      // of the callers; "": the leader
	Session bool `json:"session,omitempty"` // the callers of a member share a session
	TLS     bool `json:"tls,omitempty"`     // mutual

	Move       moveCase `json:"move,omitempty"`
	StateBytes int      `json:"stateBytes,omitempty"` // of the values in a database
	WriteRate  int      `json:"writeRate,omitempty"`  // bytes of commands per second, during a move

	Feature   feature `json:"feature,omitempty"`
	AddedLate bool    `json:"addedLate,omitempty"` // the witness joins a cluster that has its state
}

func (r row) members() int { return cmp.Or(r.Members, 3) }

// largeBytes and largeCallers describe the large commands of the row beside.
const (
	largeBytes   = 64 << 10
	largeCallers = 16
)

var rows = allRows()

func allRows() []row {
	var all []row
	for _, bytes := range []int{16, 128, 1024} {
		for _, callers := range []int{1, 16, 256, 4096} {
			all = append(all, row{Kind: propose, Bytes: bytes, Callers: callers, Drawn: bytes == 128 || bytes == 1024 && callers == 256})
		}
		all = append(all, row{Kind: propose, Bytes: bytes, Window: 4096, Drawn: bytes == 128})
	}
	for _, callers := range []int{1, 16, 256} {
		all = append(all, row{Kind: propose, Bytes: largeBytes, Callers: callers, Drawn: callers == largeCallers})
	}
	all = append(all, row{Kind: propose, Bytes: 128, Window: 4096, InMemory: true})
	for _, k := range []kind{leaderRead, followerRead, leaseRead} {
		for _, callers := range []int{1, 256} {
			all = append(all, row{Kind: k, Bytes: 128, Callers: callers})
		}
	}
	all = append(all,
		row{Kind: election, Bytes: 128, Trials: 4},
		row{Kind: election, Bytes: 128, Trials: 4, Frozen: true},
		row{Kind: restart, Bytes: 128, Window: 4096, Commands: 1_000_000},
		row{Kind: lag, Bytes: 1024, Callers: 256, Commands: 512 << 10},
		row{Kind: beside, Bytes: 128, Callers: 1})
	for _, members := range []int{3, 5, 7} {
		all = append(all, row{Kind: clusterSize, Bytes: 128, Callers: 256, Members: members})
	}
	for _, delay := range []time.Duration{5 * time.Millisecond, 50 * time.Millisecond} {
		for _, callers := range []int{1, 256} {
			all = append(all, row{Kind: roundTrip, Bytes: 128, Callers: callers, RoundTrip: delay})
		}
	}
	all = append(all,
		row{Kind: rolling, Bytes: 128, Callers: 16, Trials: 8},
		row{Kind: failover, Bytes: 128, Trials: 40})
	for i := range illnesses {
		all = append(all, row{Kind: sick, Bytes: 2000, Illness: i + 1})
	}
	for _, groups := range []int{1, 16, 256, 1000} {
		all = append(all, row{Kind: manyGroups, Bytes: 128, Callers: 1024, Groups: groups})
	}
	all = append(all,
		row{Kind: sleeping, Bytes: 128, Groups: 1000},
		row{Kind: sleeping, Bytes: 128, Groups: 10_000})
	return slices.Concat(all, callRows(), moveRows(), featureRows(), witnessRows())
}

// name returns the row's name in results and for -rows.
func (r row) name() string {
	switch r.Kind {
	case election:
		return fmt.Sprintf("%s/%s", r.Kind, r.end())
	case sick:
		return fmt.Sprintf("%s/%s", r.Kind, r.illness().name)
	case move:
		return fmt.Sprintf("%s/%s", r.Kind, r.Move)
	case features:
		return fmt.Sprintf("%s/%s/%s", r.Kind, r.load(), r.Feature)
	case witnessSize:
		return fmt.Sprintf("%s/%s", r.Kind, r.witnessCase())
	case calls:
		return r.callName()
	case clusterSize:
		return fmt.Sprintf("%s/%d", r.Kind, r.members())
	case manyGroups, sleeping:
		return fmt.Sprintf("%s/%d", r.Kind, r.Groups)
	case roundTrip:
		return fmt.Sprintf("%s/%v/%s", r.Kind, r.RoundTrip, r.load())
	case restart, lag, beside, rolling, failover:
		return string(r.Kind)
	case propose:
		where := ""
		if r.InMemory {
			where = "/memory"
		}
		return fmt.Sprintf("%s/%s/%s%s", r.Kind, size(r.Bytes, ""), r.load(), where)
	default:
		return fmt.Sprintf("%s/%s", r.Kind, r.load())
	}
}

// load returns the number of callers, or the window, as a part of the name.
func (r row) load() string {
	if r.Window > 0 {
		return fmt.Sprintf("%d-async", r.Window)
	}
	return fmt.Sprint(r.Callers)
}

// end returns how the leader fails.
func (r row) end() string {
	if r.Frozen {
		return "frozen"
	}
	return "killed"
}

// size formats a number of bytes, with between before the unit.
func size(bytes int, between string) string {
	if bytes >= 1024 {
		return fmt.Sprintf("%d%sKiB", bytes/1024, between)
	}
	return fmt.Sprintf("%d%sB", bytes, between)
}

// headline matches the rows that are measured in a few minutes.
const headline = `^(propose/(128B/1|128B/4096-async|1KiB/256)|read/leader/1)$`

// chooseRows returns the headline rows, those of the page, or those whose names match an expression. Without an
// expression it leaves out those with a large state, which need gigabytes of disk.
func chooseRows(expression string) ([]row, error) {
	switch expression {
	case "":
		return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.StateBytes > 0 }), nil
	case "page":
		return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !r.isOnPage() }), nil
	case "headline":
		expression = headline
	}
	pattern, err := regexp.Compile(expression)
	if err != nil {
		return nil, err
	}
	var chosen []row
	for _, r := range rows {
		if pattern.MatchString(r.name()) {
			chosen = append(chosen, r)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no row matches %q", expression)
	}
	return chosen, nil
}
