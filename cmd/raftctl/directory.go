package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/recovery"
)

// isBackupArgument reports whether an argument names a file or standard input, and no directory.
func isBackupArgument(name string) bool {
	info, err := os.Stat(name)
	return name == "-" || err == nil && !info.IsDir()
}

// isSetArgument reports whether an argument names a directory with files, which is not that of a node or a host.
func isSetArgument(name string) bool {
	entries, _ := os.ReadDir(name)
	isData := func(e os.DirEntry) bool {
		return filepath.Ext(e.Name()) == ".wal" || slices.Contains([]string{"begun", "snapshots", "groups", "cluster"}, e.Name())
	}
	isFile := func(e os.DirEntry) bool { return !e.IsDir() && !recovery.IsLeftByRun(e.Name()) }
	return hasManifest(name) || slices.ContainsFunc(entries, isFile) && !slices.ContainsFunc(entries, isData)
}

func (t *tool) inspect(ctx context.Context) error {
	switch {
	case recovery.IsHostDir(t.args[0]):
		return t.inspectHosts(ctx)
	case len(t.args) > 1:
		return t.compareSurvivors()
	case isBackupArgument(t.args[0]), isSetArgument(t.args[0]):
		return t.inspectBackup(ctx)
	}
	s, err := recovery.InspectDataDir(t.args[0])
	if err != nil {
		return t.reportDamage(err)
	}
	return t.printSurvivor(s)
}

func (t *tool) verify(ctx context.Context) (failures error) {
	for _, name := range t.args {
		one := *t
		one.args = []string{name}
		failures = errors.Join(failures, one.verifyOne(ctx))
	}
	return failures
}

func (t *tool) verifyOne(ctx context.Context) error {
	switch name := t.args[0]; {
	case isBackupArgument(name):
		return t.inspectBackup(ctx)
	case isSetArgument(name):
		return t.inspectSet(ctx, false)
	case recovery.IsHostDir(name):
		return t.verifyHost(ctx)
	}
	s, err := recovery.VerifyDir(t.args[0])
	if err != nil {
		return t.reportDamage(err)
	}
	if recovery.LacksSnapshot(s) {
		return t.printSurvivor(s, row{"Verified", "the log is intact, but it lacks a snapshot to start from"})
	}
	return t.printSurvivor(s, row{"Verified", "no damage in the log or in a snapshot"})
}

// survivorView is a directory as -o json prints it.
type survivorView struct {
	recovery.Survivor
	Cluster       string `json:"cluster"`
	LacksSnapshot bool   `json:"lacks_snapshot,omitempty"`
}

func viewSurvivor(s recovery.Survivor) *survivorView {
	return &survivorView{s, fmt.Sprintf("%x", s.Fingerprint), recovery.LacksSnapshot(s)}
}

func membersOf(s recovery.Survivor) (members []raft.Member) {
	for _, m := range s.Members {
		members = append(members, raft.Member(m))
	}
	return members
}

func (t *tool) printSurvivor(s recovery.Survivor, more ...row) error {
	value := viewSurvivor(s)
	rows := append([]row{
		{"Node", s.ID}, {"Cluster", value.Cluster}, {"Term", s.Term}, {"Last term", s.LastTerm}, {"Last index", s.LastIndex},
		{"Commit index", s.CommitIndex}, {"First index", s.FirstIndex}, {"Snapshot index", s.SnapshotIndex},
	}, memberRows(membersOf(s))...)
	if s.Witness {
		rows = append(rows, row{"Witness", "it has no state, and cannot be recovered"})
	}
	if found := recovery.FindingsOf(s); found.Has(^finding.Witness) {
		t.warnf("%s.", found)
	}
	if value.LacksSnapshot {
		t.warnf("no snapshot has the entries before %d. Only a state machine that keeps its own state can start.", s.FirstIndex)
	}
	return t.print(value, append(rows, more...)...)
}
