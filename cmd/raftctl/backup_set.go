package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
)

// backupSet takes each group from its best member.
func (t *tool) backupSet(ctx context.Context) error {
	for t.awaitSlow(ctx) {
	}
	defer t.warnOfSkipped()
	s, isComplete, err := t.askAllGroups(ctx)
	if err != nil {
		return err
	}
	if err := t.only.checkWithin(s.groups(), "on these hosts"); err != nil {
		return err
	}
	if err := t.except.checkWithin(s.groups(), "on these hosts"); err != nil { // it may have been deleted since, and no backup is lost
		t.warnf("-except leaves nothing out: %v.", err)
	}
	var mu sync.Mutex // guards doubts
	var doubts findings
	groups := slices.DeleteFunc(s.groups(), func(group raft.GroupID) bool { return !t.selects(group) })
	if len(groups) == 0 && len(s.groups()) > 0 {
		return errNoGroupLeft
	}
	if err := t.confirmSmallerSet(groups); err != nil {
		return err
	}
	w := recovery.SetWriter{Groups: groups}
	w.IsLeftOut = func(group raft.GroupID) bool { return !t.selects(group) } // confirmSmallerSet has asked
	w.Take = func(ctx context.Context, group raft.GroupID, file *recovery.Draft) error {
		doubt, err := t.backupGroup(ctx, s, group, file)
		if doubt != "" {
			mu.Lock()
			defer mu.Unlock()
			doubts.add(group, doubt)
		}
		return err
	}
	backups, err := t.writeSet(ctx, w)
	if err != nil {
		return err
	}
	verdict := "Each has every acknowledged write."
	for _, line := range doubts.lines() {
		t.warnf("%s.", line)
		verdict = "Some may lack acknowledged writes, or have a wrong state."
	}
	extent := "is complete"
	if !isComplete {
		extent = "may lack groups, and is written"
	}
	result := object{"backups": backups, "current": len(doubts.texts) == 0, "complete": isComplete}
	return t.printf(result, "The set %s, with %s. %s", extent, describeSet(backups), verdict)
}

// writeSet writes to the directory in the argument.
func (t *tool) writeSet(ctx context.Context, w recovery.SetWriter) ([]recovery.GroupBackup, error) {
	ctx, stop := t.untilSignal(ctx) // to remove the unfinished files
	defer stop()
	w.Insists, w.Progress = t.force, t.progress("groups backed up")
	backups, kept, err := w.Write(ctx, t.args[0])
	if errors.Is(err, raft.ErrDataDirInUse) {
		return nil, fmt.Errorf("another backup is under way in %s: wait for it to end", t.args[0])
	} else if err != nil {
		return nil, withForceAdvice(err)
	}
	for _, dir := range kept {
		t.warnOfKept(dir)
	}
	return backups, nil
}

// confirmSmallerSet warns if the directory has a set with further groups. It asks if the flags leave one of those out.
func (t *tool) confirmSmallerSet(groups []raft.GroupID) error {
	earlier, _ := recovery.ReadSet(t.args[0]) // there may be none
	dropped := without(groupsOf(earlier), groups)
	if len(dropped) == 0 {
		return nil
	}
	t.warnf("the earlier set has %s, and the new one will not. Those files stay, and the manifest will not list them.", describeGroups(dropped))
	if slices.ContainsFunc(dropped, func(group raft.GroupID) bool { return !t.selects(group) }) {
		return t.confirm(nil, "replace the set in "+t.args[0])
	}
	return nil
}

// without returns the groups that a sorted list lacks.
func without(groups, sorted []raft.GroupID) []raft.GroupID {
	return slices.DeleteFunc(groups, func(group raft.GroupID) bool { _, isFound := slices.BinarySearch(sorted, group); return isFound })
}

// backupGroup also says what may be wrong with the backup.
func (t *tool) backupGroup(ctx context.Context, s survey, group raft.GroupID, file *recovery.Draft) (doubt string, err error) {
	one, err := t.forGroup(ctx, s, group)
	r := receiver{tool: one, destination: file}
	if err == nil {
		err = r.fromBestNode(ctx)
	}
	switch {
	case err != nil && ctx.Err() == nil:
		return "", fmt.Errorf("%w; -except %d leaves this group out", err, group)
	case err != nil:
		return "", err
	case r.received.divergence() != "":
		return "the state " + r.received.divergence(), nil
	case !r.received.isCurrent:
		return "the backup may be old and lack acknowledged writes, because no leader has confirmed it", nil
	default:
		return "", nil
	}
}

func groupsOf(backups []recovery.GroupBackup) (groups []raft.GroupID) {
	for _, b := range backups {
		groups = append(groups, b.Group)
	}
	return groups
}

// describeSet names the groups of a set, and what its manifest says of them.
func describeSet(backups []recovery.GroupBackup) string {
	text, bytes := describeGroups(groupsOf(backups)), uint64(0)
	for _, b := range backups {
		bytes += uint64(b.Info.StateBytes)
	}
	if first := backups[0].Info; !first.Time.IsZero() {
		text += fmt.Sprintf(" of the cluster %q from %s", first.Cluster, first.Time.Format("2006-01-02T15:04:05Z"))
	}
	if backups[0].Info.Index != 0 {
		text += fmt.Sprintf(", and %s of state", describeBytes(bytes))
	}
	return text
}

func hasManifest(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, recovery.ManifestName))
	return err == nil
}

// readSet returns the backups of a set that -only and -except select.
func (t *tool) readSet(dir string) ([]recovery.GroupBackup, error) {
	backups, err := recovery.ReadSet(dir)
	if err == nil {
		err = t.only.checkWithin(groupsOf(backups), "in "+dir)
	}
	if err != nil {
		return nil, err
	}
	if err := t.except.checkWithin(groupsOf(backups), "in "+dir); err != nil { // the group that was meant would be overwritten
		return nil, failf(exitUsage, "-except leaves nothing out: %w", err)
	}
	if !hasManifest(dir) {
		t.warnf("%s has no manifest, so nothing shows whether a group is missing.", dir)
	}
	if backups = slices.DeleteFunc(backups, func(b recovery.GroupBackup) bool { return !t.selects(b.Group) }); len(backups) == 0 {
		return nil, errNoGroupLeft
	}
	return backups, nil
}

// checkBackups reads each backup, and fills in its Info. It prints those that fail, and then returns an error.
func (t *tool) checkBackups(ctx context.Context, backups []recovery.GroupBackup, check func(recovery.GroupBackup) (recovery.BackupInfo, error)) error {
	failures := make([]error, len(backups))
	err := recovery.Each(ctx, len(backups), 4, t.progress("backups checked"), func(_ context.Context, i int) error {
		backups[i].Info, failures[i] = check(backups[i])
		return nil
	})
	var list []object
	var rows []row
	code := exitFailed
	for i, failure := range failures {
		if failure != nil {
			list, rows = append(list, object{"file": backups[i].File, "reason": failure.Error()}), append(rows, row{failure})
		}
		if errors.Is(failure, raft.ErrCorrupt) {
			code = exitDamaged
		}
	}
	if err != nil || len(list) == 0 {
		return err
	}
	return errors.Join(failf(code, "%d of %d backups cannot be used", len(list), len(backups)), t.print(object{"damage": list}, rows...))
}

// inspectSet checks a set, and with lists also prints each of its backups.
func (t *tool) inspectSet(ctx context.Context, lists bool) error {
	backups, err := t.readSet(t.args[0])
	if errors.Is(err, raft.ErrNoData) {
		return t.inspectFolder(ctx, err)
	} else if errors.Is(err, raft.ErrCorrupt) && !hasManifest(t.args[0]) { // its files may still be of use
		return errors.Join(err, t.inspectFolder(ctx, nil))
	}
	if err == nil {
		err = t.checkBackups(ctx, backups, recovery.CheckGroupBackup)
	}
	if err != nil {
		return err
	}
	var rows []row
	if lists {
		rows = []row{{"GROUP", "INDEX", "TERM", "STATE", "FILE"}}
		for _, b := range backups {
			rows = append(rows, row{b.Group, b.Info.Index, b.Info.Term, describeBytes(uint64(b.Info.StateBytes)), filepath.Base(b.File)})
		}
	}
	return t.print(object{"backups": backups}, append(rows, row{"All backups are intact: " + describeSet(backups) + "."})...)
}

// inspectFolder checks each file of a directory as a backup. It returns isEmpty if there is none.
func (t *tool) inspectFolder(ctx context.Context, isEmpty error) error {
	var files []recovery.GroupBackup
	entries, _ := os.ReadDir(t.args[0]) // readSet has listed it
	for _, entry := range entries {
		if !entry.IsDir() && entry.Name()[0] != '.' && !recovery.IsLeftByRun(entry.Name()) {
			files = append(files, recovery.GroupBackup{File: filepath.Join(t.args[0], entry.Name())})
		}
	}
	if len(files) == 0 {
		return isEmpty
	}
	err := t.checkBackups(ctx, files, func(b recovery.GroupBackup) (recovery.BackupInfo, error) {
		info, err := t.describeFile(b.File)
		if err != nil {
			err = fmt.Errorf("%s: %w", b.File, err)
		}
		return info, err
	})
	if err != nil {
		return err
	}
	list, rows := []object{}, []row{}
	for _, b := range files {
		list, rows = append(list, object{"file": b.File, "backup": b.Info}), append(rows, row{b.File, describeBackup(b.Info)})
	}
	return t.print(object{"backups": list}, rows...)
}
