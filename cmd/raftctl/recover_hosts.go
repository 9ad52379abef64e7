package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/textfile"
	"github.com/raft/raft/internal/recovery"
)

// maxDescriptionBytes bounds a file with the descriptions of hosts.
const maxDescriptionBytes = 256 << 20

func (t *tool) recoverHosts(ctx context.Context) error {
	if t.address != "" {
		return failf(exitUsage, "-new-address is for one group: a host that has moved needs only its new Address, and the others' in its Peers")
	}
	dirs, survivors, err := t.readSurvivors(ctx)
	if err != nil {
		return err
	}
	if len(dirs) == 0 && t.yes && !t.dryRun {
		return failf(exitUsage, "files only describe hosts, so there is nothing to recover: name the directory of this machine's host too")
	}
	plan, err := recovery.Plan(survivors)
	if err != nil {
		return err
	}
	if t.dryRun || len(dirs) == 0 {
		return t.print(plan, describeRecovery(plan)...)
	}
	if !slices.ContainsFunc(plan.Groups, func(g recovery.GroupRecovery) bool { return g.Survivor != "" || len(g.Discards) > 0 }) {
		return errors.Join(t.print(plan, append(describeRecovery(plan), row{"There is nothing to recover."})...), unrecovered(plan))
	}
	if i := slices.IndexFunc(plan.Groups, func(g recovery.GroupRecovery) bool { return g.LacksSnapshot }); i >= 0 && !t.force {
		return fmt.Errorf("no snapshot on %s has the first entries of group %d, and nothing is changed. Bring the snapshots back first. "+
			"If the state machines keep their own state (DurableStateMachine), pass -force", plan.Groups[i].Survivor, plan.Groups[i].Group)
	}
	if err := t.confirm(describeRecovery(plan), "recover "+strings.Join(dirs, ", ")); err != nil {
		return err
	}
	ctx, stop := t.untilSignal(ctx)
	defer stop()
	for _, dir := range dirs {
		if err := (recovery.HostRecovery{Survivors: survivors, Draw: rand.Uint64, Progress: t.progress("groups recovered")}).In(ctx, dir); err != nil {
			return err
		}
	}
	rows := []row{{fmt.Sprintf("Recovered %s.", strings.Join(dirs, ", "))}}
	if len(dirs) < len(survivors) {
		rows = append(rows, row{"Run this command with the same files for each of the other directories, before you start any host."})
	}
	return errors.Join(t.print(plan, append(rows, stepsAfterRecovery(plan.Lost)...)...), unrecovered(plan))
}

// stepsAfterRecovery says how the groups get their voters back. The usual case comes first.
func stepsAfterRecovery(lost []raft.NodeID) []row {
	const start, rebalance = "Start the hosts, and any new ones. Then give each group its voters back: ", "raftctl rebalance -voters 3"
	const fleet = "A fleet does that by itself. There, retire the lost hosts without these flags."
	if len(lost) == 0 {
		return []row{{start + rebalance}, {fleet}}
	}
	return []row{
		{start + suggest("retire", strings.Split(joinIDs(lost), ","), "-voters", "3", "-force")},
		{"If new hosts take the ids of the lost ones, run this instead: " + rebalance},
		{fleet},
	}
}

// readSurvivors reads the arguments: directories, and files that describe hosts. The description in a file prevails, because
// the other machines follow that one.
func (t *tool) readSurvivors(ctx context.Context) (dirs []string, survivors []recovery.HostSurvivor, err error) {
	var local []recovery.HostSurvivor
	for _, name := range t.args {
		info, err := os.Stat(name)
		switch {
		case err != nil && slices.ContainsFunc(local, isHost(raft.NodeID(name))):
			return nil, nil, failf(exitUsage, "%s is the directory of a host, and takes no ID: name the directories of all hosts that are left, "+
				"because any other counts as lost", t.args[0])
		case err != nil:
			return nil, nil, fmt.Errorf("%w: want the directory of a host, or a file that \"raftctl inspect DIR -o json\" has written", err)
		case info.IsDir():
			s, err := t.readHost(ctx, name)
			if err != nil {
				return nil, nil, err
			}
			if slices.ContainsFunc(local, isHost(s.Host)) {
				return nil, nil, fmt.Errorf("%s is the second directory of %s: name only the one that it has last run on", name, s.Host)
			}
			dirs, local = append(dirs, name), append(local, s)
		default:
			described, err := readDescriptions(name)
			if err != nil {
				return nil, nil, err
			}
			survivors = append(survivors, described...)
		}
	}
	for _, s := range local {
		if !slices.ContainsFunc(survivors, isHost(s.Host)) {
			survivors = append(survivors, s)
		}
	}
	return dirs, survivors, nil
}

func isHost(id raft.NodeID) func(recovery.HostSurvivor) bool {
	return func(s recovery.HostSurvivor) bool { return s.Host == id }
}

func readDescriptions(name string) (survivors []recovery.HostSurvivor, err error) {
	data, err := textfile.Read(name, maxDescriptionBytes)
	if err != nil {
		return nil, err
	}
	for decoder := json.NewDecoder(bytes.NewReader(data)); ; {
		var s recovery.HostSurvivor
		switch err := decoder.Decode(&s); {
		case err == io.EOF && len(survivors) > 0:
			return survivors, nil
		case errors.Is(err, raft.ErrInvalidChange):
			return nil, fmt.Errorf("%s: %w", name, err)
		case err != nil || s.Host == "" || s.Replicas == nil:
			return nil, fmt.Errorf(`%s is not the whole description of a host: write it with "raftctl inspect DIR -o json"`, name)
		}
		survivors = append(survivors, s)
	}
}

func describeRecovery(plan recovery.RecoveryPlan) (rows []row) {
	var actions, warnings findings
	for _, g := range plan.Groups {
		switch {
		case g.Survivor != "":
			actions.add(g.Group, fmt.Sprintf("%s has the newest log, and becomes the only member", g.Survivor))
		case g.HasMajority:
			actions.add(g.Group, "a majority is left, so nothing changes")
		default:
			actions.add(g.Group, "cannot be recovered")
		}
		for _, id := range g.Discards {
			actions.add(g.Group, fmt.Sprintf("%s deletes its older replica", id))
		}
		if g.Warning != "" {
			warnings.add(g.Group, g.Warning)
		}
	}
	for _, line := range actions.lines() {
		rows = append(rows, row{line + "."})
	}
	for _, line := range warnings.lines() {
		rows = append(rows, row{"Warning: " + line + "."})
	}
	if len(plan.Lost) > 0 {
		rows = append(rows, row{fmt.Sprintf("These hosts count as lost for good: %s. Acknowledged commands that only they have are lost. "+
			"A group that only they have is not listed, and needs a backup.", joinIDs(plan.Lost))})
	}
	return rows
}

// unrecovered returns an error if the plan leaves groups without a majority.
func unrecovered(plan recovery.RecoveryPlan) error {
	var groups []raft.GroupID
	for _, g := range plan.Groups {
		if !g.HasMajority && g.Survivor == "" {
			groups = append(groups, g.Group)
		}
	}
	if len(groups) == 0 {
		return nil
	}
	return failf(exitUnhealthy, "%s cannot be recovered: see the warnings of the plan", describeGroups(groups))
}
