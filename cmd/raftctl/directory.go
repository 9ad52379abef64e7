package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/raft/raft"
)

// isBackupArgument reports whether an argument names a file or standard input, and no directory.
func isBackupArgument(name string) bool {
	info, err := os.Stat(name)
	return name == "-" || err == nil && !info.IsDir()
}

func (t *tool) inspect(ctx context.Context) error {
	switch {
	case len(t.args) > 1:
		return t.compareSurvivors()
	case isBackupArgument(t.args[0]):
		return t.inspectBackup(ctx)
	}
	s, err := raft.InspectSurvivor(t.args[0])
	if err != nil {
		return t.reportDamage(err)
	}
	return t.printSurvivor(s)
}

func (t *tool) verify(ctx context.Context) error {
	if isBackupArgument(t.args[0]) {
		return t.inspectBackup(ctx)
	}
	s, err := raft.VerifyDataDir(t.args[0])
	if err != nil {
		return t.reportDamage(err)
	}
	if lacksSnapshot(s) {
		return t.printSurvivor(s, row{"Verified", "the log is intact, but it lacks a snapshot to start from"})
	}
	return t.printSurvivor(s, row{"Verified", "no damage in the log or in a snapshot"})
}

// lacksSnapshot reports whether some entries are neither in the log nor in a snapshot. That is
// normal for a DurableStateMachine, and a directory does not tell whether it belongs to one.
func lacksSnapshot(s raft.Survivor) bool { return s.SnapshotIndex+1 < s.FirstIndex }

// survivorView is a directory as -o json prints it.
type survivorView struct {
	raft.Survivor
	Cluster       string `json:"cluster"`
	LacksSnapshot bool   `json:"lacks_snapshot,omitempty"`
}

func viewSurvivor(s raft.Survivor) *survivorView {
	return &survivorView{s, fmt.Sprintf("%x", s.Fingerprint), lacksSnapshot(s)}
}

func (t *tool) printSurvivor(s raft.Survivor, more ...row) error {
	value := viewSurvivor(s)
	rows := append([]row{
		{"Node", s.ID}, {"Cluster", value.Cluster}, {"Term", s.Term}, {"Last term", s.LastTerm}, {"Last index", s.LastIndex},
		{"Commit index", s.CommitIndex}, {"First index", s.FirstIndex}, {"Snapshot index", s.SnapshotIndex},
	}, memberRows(s.Members)...)
	if value.LacksSnapshot {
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
	return cmp.Or(withSalvageHint(err), failed, out.Flush())
}
