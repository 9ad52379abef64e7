package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"

	"github.com/raft/raft"
)

var kindNames = map[raft.EntryKind]string{
	raft.EntryNoop: "noop", raft.EntryCommand: "command",
	raft.EntryConfiguration: "configuration", raft.EntryWideConfiguration: "configuration", raft.EntryWitnessConfiguration: "configuration",
	raft.EntryOpenSession: "open_session", raft.EntrySessionCommand: "session_command", raft.EntryCloseSession: "close_session",
	raft.EntryRestorePiece: "restore_piece",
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
