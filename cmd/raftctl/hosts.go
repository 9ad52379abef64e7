package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// statusRows is how many troubled groups the status of a host lists, and how many transfers.
const statusRows = 10

// scope says what a command works on.
type scope uint8

const (
	singleCluster scope = iota // nodes, or one group of hosts
	wholeHosts
	eitherScope
	wholeFleet
)

// checkScope returns an error if the command does not suit the addresses.
func (t *tool) checkScope() error {
	for _, n := range t.usable() {
		switch {
		case n.isHost && t.command.scope == singleCluster:
			return t.needsGroup(n)
		case !n.isHost && n.err == nil && t.command.scope == wholeHosts:
			return t.needsHost(n)
		}
	}
	return nil
}

func (t *tool) needsGroup(host node) error {
	return failf(exitUsage, `%s is a host with many groups: give %s a -group, or see "raftctl groups"`, host.host(), t.command.names[0])
}

func (t *tool) needsHost(n node) error {
	return failf(exitUsage, "%s serves a single node: %s needs the address of an admin.HostHandler", n.host(), t.command.names[0])
}

// hasHosts reports whether the addresses that were found are those of whole hosts.
func (t *tool) hasHosts() bool {
	return slices.ContainsFunc(t.usable(), func(n node) bool { return n.isHost })
}

// chooseHost returns the host that the argument names, or else the first.
func (t *tool) chooseHost(ctx context.Context) (node, error) {
	if len(t.args) == 0 {
		return t.usable()[0], nil
	}
	for {
		if i := slices.IndexFunc(t.all, func(n node) bool { return n.isHost && string(n.status.ID) == t.args[0] }); i >= 0 {
			return t.all[i], nil
		}
		if !t.awaitSlow(ctx) {
			return node{}, failf(exitUnreachable, "no address of -addr answers as host %q", t.args[0])
		}
	}
}

func (t *tool) overviewOf(ctx context.Context, host node) (o raft.HostOverview, isInFleet bool, err error) {
	r := get("/groups")
	response, err := t.open(ctx, []node{host}, r)
	if err == nil {
		isInFleet, err = isFromFleet(response), r.decode(response, &o)
	}
	return o, isInFleet, err
}

func (t *tool) hostStatus(ctx context.Context) error {
	host, err := t.chooseHost(ctx)
	if err != nil {
		return err
	}
	o, _, err := t.overviewOf(ctx, host)
	if err != nil {
		return err
	}
	s, unready := o.Status, o.Readiness.Err()
	rows := []row{
		{"Host", s.ID}, {"Ready", unready == nil}, {"Draining", s.Draining}, {"Groups", describeStates(health.CountStates(o.Groups))},
		{"Leading", s.Leading}, {"Asleep", s.Asleep}, {"Memory bytes", s.MemoryBytes}, {"Log bytes", s.LogBytes},
	}
	copies := health.CountCopies(o)
	rows = append(rows, hostCopyRows(copies)...)
	for _, p := range s.Peers {
		rows = append(rows, row{"Peer", describePeer(p)})
	}
	for _, g := range o.Groups[:min(len(o.Groups), statusRows)] {
		if health.IsTroubled(g) {
			rows = append(rows, row{"Trouble", fmt.Sprintf("group %d is %s: %s", g.Group, g.State, g.Reason)})
		}
	}
	transfers := health.TransfersOfHosts(o)
	for _, line := range groupTransferLines(transfers, statusRows) {
		rows = append(rows, row{"Transfer", line})
	}
	for _, load := range s.Busiest {
		rows = append(rows, row{"Busy", fmt.Sprintf("group %d, %v entries per second, and %v reads", load.Group, load.EntriesPerSecond, load.ReadsPerSecond)})
	}
	withReadiness := struct {
		raft.HostStatus
		Readiness raft.Readiness    `json:"readiness"`
		Transfers []health.Transfer `json:"transfers,omitempty"`
		Copies    health.Copies     `json:"copies,omitzero"`
	}{s, o.Readiness, transfers, copies}
	if err := t.print(withReadiness, rows...); err != nil || unready == nil {
		return err
	}
	return failf(exitUnhealthy, "%s is not ready: %w", s.ID, unready)
}

func describePeer(p raft.HostPeer) string {
	switch {
	case p.Absent:
		return string(p.ID) + " does not answer"
	case p.Draining:
		return string(p.ID) + " is draining"
	default:
		return string(p.ID)
	}
}

func (t *tool) drain(ctx context.Context) error {
	return t.changeDrain(ctx, http.MethodPost, "%s leads no group, and takes no new replicas.")
}

func (t *tool) undrain(ctx context.Context) error {
	return t.changeDrain(ctx, http.MethodDelete, "%s may lead again, and takes new replicas.")
}

func (t *tool) changeDrain(ctx context.Context, method, success string) error {
	if err := t.findCluster(ctx); err != nil {
		return err
	}
	defer t.warnOfSkipped()
	if len(t.args) == 0 && len(t.all) > 1 {
		return failf(exitUsage, "there are %d addresses: name the host", len(t.all))
	}
	if _, err := t.changeTargets(ctx); err != nil {
		return err
	}
	host, err := t.chooseHost(ctx)
	if err != nil {
		return err
	}
	var answer object
	if err := t.call(ctx, []node{host}, request{method: method, path: drainPath}, &answer); err != nil {
		return err
	}
	return t.printf(answer, success, answer["id"])
}

const drainPath = "/drain"
