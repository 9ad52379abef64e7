package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/backup"
)

const restorePath = "/restore"

const restoreWithoutWitness = "remove the witness, restore, and add it again without its old data"

func (t *tool) replaceState(ctx context.Context) error {
	if isSetArgument(t.args[0]) {
		return t.replaceStates(ctx)
	}
	if t.only != nil || t.except != nil {
		return failf(exitUsage, "-only and -except are for a set of backups, and %s is none", t.args[0])
	}
	if t.args[0] == "-" && !t.yes {
		return failf(exitUsage, "standard input has the backup, and cannot confirm too: pass -yes")
	}
	file, err := t.openInput(t.args[0])
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := t.checkIfRegular(file)
	if err != nil {
		return t.reportDamage(notRestored(err))
	}
	isConfirmed := t.yes
	return inCluster(func(t *tool, ctx context.Context) error {
		if t.hasHosts() {
			return t.needsGroup(t.nodes[0])
		}
		if n := bestInformed(t.nodes); n.hasLeader() && health.Witness(n.status) != "" {
			return notRestored(fmt.Errorf("the cluster has the witness %s: %s", health.Witness(n.status), restoreWithoutWitness))
		}
		if own := bestInformed(t.nodes).status.Fingerprint; differ(own, info.Fingerprint) {
			t.warnf("the backup is from the cluster %.8s, and this is %.8s. That is normal after a restore or a recovery.", info.Fingerprint, own)
		}
		if !isConfirmed {
			if err := t.confirmReplacement(info); err != nil {
				return err
			}
			isConfirmed = true
		}
		return t.restoreOnLeader(ctx, file)
	})(t, ctx)
}

// checkIfRegular checks and describes a backup that can be read twice. Others are checked by the leader alone.
func (t *tool) checkIfRegular(input io.Reader) (found recovery.BackupInfo, err error) {
	file, isFile := input.(*os.File)
	if !isFile {
		return found, nil
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return found, err
	}
	found, err = recovery.CheckBackup(backup.Entire{Reader: io.NewSectionReader(file, 0, info.Size())})
	if group := raft.GroupID(t.group); err == nil && t.given["group"] && !t.force {
		if err = recovery.Mismatch(found, &group, ""); err != nil {
			err = fmt.Errorf("%w: accept that with -force", err)
		}
	}
	return found, err
}

func (t *tool) confirmReplacement(info recovery.BackupInfo) error {
	if info.Index != 0 {
		fmt.Fprintln(t.stderr, printable(describeBackup(info)))
	}
	n := bestInformed(t.nodes)
	cluster := "the cluster at " + n.host()
	if t.given["group"] {
		cluster = fmt.Sprintf("group %d at %s", t.group, n.host())
	}
	if len(n.status.Members) > 0 {
		var ids []raft.NodeID
		for _, m := range n.status.Members {
			ids = append(ids, m.ID)
		}
		cluster += fmt.Sprintf(", with the members %v and the entries up to %d", ids, n.status.CommitIndex)
	}
	fmt.Fprintf(t.stderr, "This is %s.\n\nIts state is replaced on all members, and all sessions end. "+
		"Acknowledged commands that are not in the backup are lost.\nType yes to replace the state: ", printable(cluster))
	return t.readConfirmation()
}

// restoreOnLeader offers the backup to the likely leader, and then to the other nodes. It sends the backup at most once.
func (t *tool) restoreOnLeader(ctx context.Context, file io.Reader) error {
	ctx, stop := t.untilSignal(ctx) // to say whether the restore may still happen
	defer stop()
	first := bestInformed(t.nodes)
	var failures []error
	for _, n := range append([]node{first}, slices.DeleteFunc(slices.Clone(t.nodes), first.sameAs)...) {
		body := newUpload(file)
		index, err := t.restoreOn(ctx, n, body)
		switch hasBegun, isWhole := body.end(); {
		case err == nil:
			return t.printf(object{"index": index}, "The cluster has the state of the backup, as entry %d.", index)
		case exitCode(err) == exitUnknown && isWhole:
			return failf(exitUnknown, "%w; the backup may still be restored: look at the state before you repeat the command, "+
				"which would discard the writes in between", err)
		case ctx.Err() != nil, hasBegun && (isUnavailable(err) || exitCode(err) == exitUnknown):
			return exitError{notRestored(err), exitFailed}
		case exitCode(err) == exitUnknown:
			failures = append(failures, exitError{err, exitUnreachable})
		case isUnavailable(err):
			failures = append(failures, err)
		case exitCode(err) == exitDamaged:
			return t.reportDamage(notRestored(err))
		default:
			return notRestored(err)
		}
	}
	return notRestored(joinFailures(failures))
}

func notRestored(err error) error { return fmt.Errorf("%w; nothing is changed", err) }

// restoreOn sends the backup to one node. Without an answer of its handler, the error has the code exitUnknown.
func (t *tool) restoreOn(ctx context.Context, n node, body *upload) (raft.Index, error) {
	var answer struct{ Index raft.Index }
	r := post(restorePath, nil)
	if t.force {
		r.path += "?foreign=true"
	}
	err := t.callWithUpload(ctx, n, r, body, &answer)
	if err == nil && answer.Index == 0 {
		err = failf(exitUnknown, "%s does not answer like an admin handler", n.host())
	}
	return answer.Index, err
}
