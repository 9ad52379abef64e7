package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/raft/raft"
)

const addTheOthers = "Then add the others, from empty directories and with Config.Join."

func (t *tool) inspect(context.Context) error {
	s, err := raft.InspectSurvivor(t.args[0])
	if err != nil {
		return err
	}
	return t.printSurvivor(s)
}

func (t *tool) verify(context.Context) error {
	s, err := raft.VerifyDataDir(t.args[0])
	if err != nil {
		return err
	}
	return t.printSurvivor(s, row{"Verified", "no damage in the log or in a snapshot"})
}

func (t *tool) printSurvivor(s raft.Survivor, more ...row) error {
	value := struct {
		raft.Survivor
		Cluster string `json:"cluster"`
	}{s, fmt.Sprintf("%x", s.Fingerprint)}
	rows := append([]row{
		{"Node", s.ID}, {"Cluster", value.Cluster}, {"Term", s.Term}, {"Last term", s.LastTerm}, {"Last index", s.LastIndex},
		{"Commit index", s.CommitIndex}, {"First index", s.FirstIndex}, {"Snapshot index", s.SnapshotIndex},
	}, memberRows(s.Members)...)
	if s.SnapshotIndex+1 < s.FirstIndex {
		t.warnf("no snapshot has the entries before %d. Only a state machine that keeps its own state can start.", s.FirstIndex)
	}
	return t.print(value, append(rows, more...)...)
}

var kindNames = map[raft.EntryKind]string{
	raft.EntryNoop: "noop", raft.EntryCommand: "command",
	raft.EntryConfiguration: "configuration", raft.EntryWideConfiguration: "configuration",
	raft.EntryOpenSession: "open_session", raft.EntrySessionCommand: "session_command", raft.EntryCloseSession: "close_session",
}

func (t *tool) log(context.Context) error {
	const columns = "%-10v  %-10v  %-15v  %-8v  " // fixed, because a log may not fit in memory
	out := bufio.NewWriter(t.stdout)
	t.stdout = out
	var printed uint64
	var failed error
	err := raft.InspectLog(t.args[0], raft.Index(t.from), func(e raft.LogEntry) bool {
		if printed++; printed == 1 && t.output == "table" {
			fmt.Fprintf(out, columns+"DATA\n", "INDEX", "TERM", "KIND", "BYTES")
		}
		kind, summary := cmp.Or(kindNames[e.Kind], fmt.Sprint(e.Kind)), e.Summary()
		failed = t.printf(object{"index": e.Index, "term": e.Term, "kind": kind, "data": e.Data, "summary": summary},
			columns+"%s", e.Index, e.Term, kind, len(e.Data), summary)
		return failed == nil && printed != t.limit
	})
	if err == nil && printed == 0 {
		fmt.Fprintln(t.stderr, `No entries. "raftctl inspect" shows where the log begins and ends.`)
	}
	return cmp.Or(err, failed, out.Flush())
}

func (t *tool) recover(context.Context) error {
	dir, id := t.args[0], raft.NodeID(t.args[1])
	t.warnOfAddress(t.address)
	if !t.yes {
		if err := t.confirmRecovery(dir, id); err != nil {
			return err
		}
	}
	before, err := raft.RecoverCluster(dir, raft.Member{ID: id, Address: t.address})
	if err != nil {
		return err
	}
	return t.printf(before, "%s is the only member, with the entries up to %d. Start it as before. %s", id, before.LastIndex, addTheOthers)
}

func (t *tool) confirmRecovery(dir string, id raft.NodeID) error {
	s, err := raft.InspectSurvivor(dir)
	if err != nil {
		return err
	}
	if s.ID != id {
		return fmt.Errorf("%s is the directory of %q, not of %q", dir, s.ID, id)
	}
	fmt.Fprintf(t.stderr, "This is %s.\n\nAll other members are removed for good. Acknowledged commands that are not in this log are lost.\nType yes to recover: ", printable(s.String()))
	if answer := bufio.NewScanner(t.stdin); !answer.Scan() || strings.TrimSpace(answer.Text()) != "yes" {
		return errors.New("not confirmed, and nothing is changed; scripts pass -yes")
	}
	return nil
}

// warnOfAddress refuses nothing, because other transports have other addresses.
func (t *tool) warnOfAddress(address string) {
	if _, _, err := net.SplitHostPort(address); err != nil && address != "" {
		t.warnf("the address %q is not HOST:PORT, which TCP needs.", address)
	}
}
