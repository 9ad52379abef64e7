package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/recovery"
)

const addTheOthers = "Then start the others without their old data, and add them."

func (t *tool) recover(ctx context.Context) error {
	if recovery.IsHostDir(t.args[0]) || isBackupArgument(t.args[0]) {
		return t.recoverHosts(ctx)
	}
	if len(t.args) != 2 || t.dryRun {
		return failf(exitUsage, "%s is not the directory of a host: want raftctl recover DIR ID, without -dry-run", t.args[0])
	}
	dir, id := t.args[0], raft.NodeID(t.args[1])
	t.warnOfAddress(t.address)
	s, err := recovery.InspectDataDir(dir)
	switch {
	case err != nil:
		return withSalvageHint(err)
	case s.ID != id:
		return fmt.Errorf("%s is the directory of %q, not of %q", dir, s.ID, id)
	case s.Witness:
		return fmt.Errorf("%s is the directory of a witness, which has no state, and nothing is changed: recover a data member, or restore a backup", dir)
	case recovery.FindingsOf(s).Bars(finding.Recovery) && !t.force:
		return fmt.Errorf("%s is unfit, because %v, and nothing is changed: recover another survivor, restore a backup, or accept that with -force",
			dir, recovery.FindingsOf(s).Check(finding.Recovery))
	case recovery.LacksSnapshot(s) && !t.force:
		return fmt.Errorf("no snapshot in %s has the entries before %d, and nothing is changed. "+
			"Bring the snapshots back first, or recover another survivor. "+
			"If the state machine keeps its own state (DurableStateMachine), pass -force", dir, s.FirstIndex)
	}
	if witness := health.Witness(raft.Status{Members: membersOf(s)}); witness != "" {
		t.warnf("the witness %s may have entries that this log lacks. If it and the remaining data members are a majority, they need no recovery.", witness)
	}
	if !t.yes {
		if err := t.confirmRecovery(s); err != nil {
			return err
		}
	}
	before, err := raft.RecoverCluster(dir, raft.Member{ID: id, Address: t.address})
	if err != nil {
		return err
	}
	next := addTheOthers
	if wholeDir(dir) != dir {
		next = "Then delete the replicas of this group on the other hosts, with \"raftctl replica delete\" or Host.Delete, and add them again. Keep their directories, which hold other groups too."
	}
	return t.printf(before, "%s is the only member, with the entries up to %d. Start it as before. %s", id, before.LastIndex, next)
}

func (t *tool) confirmRecovery(s recovery.Survivor) error {
	fmt.Fprintf(t.stderr, "This is %s, in %s.\n\nAll other members are removed for good. "+
		"Acknowledged commands that are not in this log are lost.\nType yes to recover: ", printable(s.String()), printable(t.args[0]))
	return t.readConfirmation()
}

// confirm shows a plan, and asks unless -yes is given.
func (t *tool) confirm(plan []row, question string) error {
	if err := printRows(t.stderr, plan); err != nil || t.yes {
		return err
	}
	fmt.Fprintf(t.stderr, "\nType yes to %s: ", printable(question))
	return t.readConfirmation()
}

func (t *tool) readConfirmation() error {
	if answer := bufio.NewScanner(t.stdin); !answer.Scan() || strings.TrimSpace(answer.Text()) != "yes" {
		return errors.New("not confirmed, and nothing is changed; scripts pass -yes")
	}
	return nil
}

// warnOfAddress only warns, because other transports have other forms of address.
func (t *tool) warnOfAddress(address string) {
	if _, _, err := net.SplitHostPort(address); err != nil && address != "" {
		t.warnf("the address %q is not HOST:PORT, which TCP needs.", address)
	}
}
