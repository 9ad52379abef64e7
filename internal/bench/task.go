package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
)

// task is the work of one process: a cell, or one of its members that needs its own process. The program passes it
// to itself in the environment.
type task struct {
	cell
	Ours      string   // fields of this library's Config, in JSON
	Dir       string   // the cell's scratch directory, which its members share
	Addresses []string // of all members
	Prepared  string   // the directory of the row's initial state

	Role      role
	Node      int  // of a process that is one member
	Restarted bool // that member has run before
}

// role says which part of a cell a process is.
type role int

const (
	wholeCell    role = iota
	electionNode      // see [task.runNode]
	patientNode       // see [task.runPatient]
	steppedHost       // see [task.runHost]
)

const taskVariable = "RAFT_BENCH_TASK"

// performTask runs the task for which a parent process has started this one.
func performTask(ctx context.Context) error {
	var t task
	if err := json.Unmarshal([]byte(os.Getenv(taskVariable)), &t); err != nil {
		return err
	}
	log.SetOutput(io.Discard) // silences the other libraries
	switch t.Role {
	case electionNode:
		return t.runNode(ctx, os.Stdout)
	case patientNode:
		return t.runPatient(ctx, os.Stdin, os.Stdout)
	case steppedHost:
		return t.runHost(ctx, os.Stdin, os.Stdout)
	}
	s := samples{}
	if err := t.measure(ctx, s); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(s)
}

// measure measures the cell by the method of its kind.
func (t task) measure(ctx context.Context, s samples) error {
	switch t.Row.Kind {
	case election:
		return t.elections(ctx, s)
	case failover:
		return t.replaceLeaders(ctx, t.Row.Trials, s)
	case rolling:
		return t.rolling(ctx, s)
	case sleeping:
		return t.sleep(ctx, s)
	case sick:
		return t.sickLeader(ctx, s)
	case witnessSize:
		return t.weighWitness(ctx, s)
	case move:
		if t.Peer == pipe {
			return t.pipe(ctx, s)
		}
		return t.move(ctx, s)
	case written:
		return t.bytesWritten(ctx, s)
	}
	if t.Row.Groups > 0 {
		return t.loadHosts(ctx, s)
	}
	return t.loadNodes(ctx, s)
}

// in returns the task with a new directory below parent, and a free address for each member.
func (t task) in(parent string) (_ task, err error) {
	t.Addresses = nil
	for range t.Row.members() {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return t, err
		}
		defer listener.Close() // not before all are found, so that they differ
		t.Addresses = append(t.Addresses, listener.Addr().String())
	}
	if parent, err = filepath.Abs(parent); err != nil { // each process runs in the directory
		return t, err
	}
	if t.Dir, err = os.MkdirTemp(parent, "raft-bench-"); err != nil {
		return t, err
	}
	return t, dragonboatTuningFor(t.options()).writeSoft(t.Dir)
}

// options returns the options that all members of the row share.
func (t task) options() options {
	r := t.Row
	return options{
		Addresses:     t.Addresses,
		Groups:        r.groups(),
		Sleeps:        r.Kind == sleeping,
		Bytes:         r.Bytes,
		ShortTimeouts: r.Kind == election || r.Kind == failover || r.Kind == rolling,
		Forward:       r.Kind == rolling || r.Kind == calls,
		Ours:          t.Ours,
		RoundTrip:     r.RoundTrip,
		Session:       r.With == session,
		TLS:           r.With == mutualTLS,
		NoRateLimit:   r.Kind == move && r.With != rateLimit,
		Witness:       r.With == witness || r.With == lateWitness,
		CountWrites:   r.Kind == written,
	}
}

// optionsOf returns the options of one member, and makes its directory.
func (t task) optionsOf(node int) (options, error) {
	o := t.options()
	o.Node, o.Dir = node, filepath.Join(t.Dir, fmt.Sprintf("n%d", node))
	return o, os.MkdirAll(o.Dir, 0o755)
}

func (t task) openNode(i int) (node, error) {
	o, err := t.optionsOf(i)
	if err != nil {
		return nil, err
	}
	return peers[t.Peer].open(o)
}
