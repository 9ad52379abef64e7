package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/suggestion"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
)

// KeepOneCluster is the advice for nodes that have become two clusters.
const KeepOneCluster = "Keep one cluster. For each node of the other, " + proto.DiscardData + ", then " + proto.AddAgain

// Each of these is a format that takes the place of the trouble.
const (
	diskAdvice     = "Writes to the disk hang on %s. Check the disk, and the limit of open files."
	spaceAdvice    = "There is no disk space for commands on %s. Read the reason, and free space or enlarge the volumes."
	snapshotAdvice = "Snapshots fail on %s. Read the reason, and check the free disk space and the state machine."
	oldStateAdvice = "A state lacks its log on %s. Unless a leader adds that replica, " + proto.KeepState + "."

	// Silence does not tell these cases apart.
	silenceAdvice = "No answer from %s: start the process if it has ended, resume it if it is frozen, or repair the link. If it does not start, its log says why."
)

const stopNoOther = " Stop no other member meanwhile."

// remedy is the advice for a cause that does not pass by itself.
type remedy struct {
	cause  raft.Cause
	advice string
}

// ownRemedies are for the troubles of a member itself, in order of urgency.
var ownRemedies = []remedy{
	{raft.CauseCommandHangs, "A command hangs on %s. The reason names its entry: " + proto.EndHang + "."},
	{raft.CauseDiskStalled, diskAdvice},
	{raft.CauseDiskFull, spaceAdvice},
	{raft.CauseSnapshotFailed, snapshotAdvice},
	{raft.CauseOldState, oldStateAdvice},
	{raft.CauseLogBehind, "No entries arrive on %s. If it lasts, check the link from the leader."}, // the state machine then stands still too
	{raft.CauseApplyStalled, "The state machine makes no progress on %s. Find out why from a goroutine dump, then restart the process."},
}

// remedies adds those that hold while the cluster has a leader.
var remedies = append(slices.Clip(ownRemedies),
	remedy{raft.CauseNotAdmitted, "The last request to join has failed on %s. If it lasts, read the reason and check Config.Admit."},
	remedy{raft.CauseNoLeader, "No leader is known on %s. If it lasts, repair the link to the leader."},
)

// adviceForUnready says what to do about the members that are not ready, while there is a leader.
func (t tally) adviceForUnready() string {
	var advice []string
	if len(t.diverged) > 0 {
		advice = append(advice, "The state of "+list(t.diverged)+" differs from the majority's. "+
			"Find the cause, then "+proto.DiscardData+" and its state, and "+proto.AddAgain+".")
	}
	advice = append(advice, t.adviceForAbsent()...)
	for _, m := range t.empty {
		advice = append(advice, t.adviceToAdd(m))
	}
	rest := slices.DeleteFunc(slices.Clone(t.waiting), func(id raft.NodeID) bool { return slices.Contains(t.diverged, id) })
	for _, remedy := range remedies {
		lacksCause := func(id raft.NodeID) bool { return !slices.Contains(t.byCause[remedy.cause], id) }
		if ids := slices.DeleteFunc(slices.Clone(rest), lacksCause); len(ids) > 0 {
			advice = append(advice, fmt.Sprintf(remedy.advice, list(ids)))
			rest = slices.DeleteFunc(rest, func(id raft.NodeID) bool { return !lacksCause(id) })
		}
	}
	if len(rest) > 0 {
		advice = append(advice, "Wait for "+list(rest)+". If it lasts, read the reason.")
	}
	return strings.Join(advice, " ")
}

// adviceForAbsent returns a sentence for each way in which members do not run.
func (t tally) adviceForAbsent() (advice []string) {
	if len(t.silent) > 0 {
		advice = append(advice, fmt.Sprintf(silenceAdvice, list(t.silent)))
	}
	for _, id := range t.stopped {
		advice = append(advice, t.adviceToStart(id))
	}
	if len(t.misplaced) > 0 {
		advice = append(advice, "Another node or cluster answers for "+list(t.misplaced)+". Read the reason, and check the address and the data directory.")
	}
	return advice
}

func (t tally) adviceToStart(id raft.NodeID) string {
	if t.group == nil {
		return fmt.Sprintf("Read why %s has stopped, and start it again.", id)
	}
	return fmt.Sprintf("Read why the replica on %s has stopped, and start it again with %s", id, command("replica start", id, fmt.Sprint(*t.group)))
}

func (t tally) adviceToAdd(m raft.Member) string {
	if t.group == nil {
		return fmt.Sprintf("Unless %s rejoins by itself within ten seconds, add it again with %s", m.ID, command("add", m.ID, m.Address))
	}
	return fmt.Sprintf("The replica on %s returns by itself if its host was wiped. If it was deleted, add it again with %s",
		m.ID, command("add", m.ID, m.Address, "-group", fmt.Sprint(*t.group)))
}

// command returns a command of raftctl about a member, as the end of a sentence.
func command(name string, id raft.NodeID, arg string, flags ...string) string {
	return `"` + suggestion.Of(name, []string{string(id), arg}, flags...) + `".`
}

func (t tally) adviceWithoutLeader(own raft.Status) string {
	switch stalled, absent := t.byCause[raft.CauseDiskStalled], t.adviceForAbsent(); {
	case len(t.byCause[raft.CauseMajorityLost]) > 0:
		return `A majority of the voters has lost its data. Bring that data back, or see "raftctl help recover".`
	case t.running < quorum.Majority(t.voters) && len(absent) > 0:
		return fmt.Sprintf(`%s If only %s is cut off, ask another member. `+
			`If a majority is lost for good, see "raftctl help recover".`, strings.Join(absent, " "), own.ID)
	case len(stalled) > 0:
		return fmt.Sprintf(diskAdvice, list(stalled))
	default:
		return "Wait for the election. If it lasts, read the reasons of the voters."
	}
}

// adviceWithoutMembers is for a node that belongs to no cluster yet.
func adviceWithoutMembers(own raft.Status) string {
	const ifItExists = "If the cluster exists, ask another member, or add this node."
	switch {
	case slices.Contains(own.Causes, raft.CauseOldState):
		return fmt.Sprintf(oldStateAdvice, own.ID)
	case slices.Contains(own.Causes, raft.CauseNotAdmitted):
		return "At the first start all of Peers must run, with the same Peers, addresses and Cluster. " + ifItExists
	default:
		return ifItExists
	}
}

// adviceForGroups returns the advice for the most urgent trouble that replicas of a host have themselves, or "".
func adviceForGroups(o raft.HostOverview) string {
	for _, remedy := range ownRemedies {
		hasCause := func(g raft.GroupStatus) bool { return slices.Contains(g.Causes, remedy.cause) }
		if groups := groupsWhere(o, hasCause); len(groups) > 0 {
			return fmt.Sprintf(remedy.advice, fmt.Sprintf("%s, in %s", o.Status.ID, nameGroups(groups)))
		}
	}
	return ""
}

func groupsWhere(o raft.HostOverview, holds func(raft.GroupStatus) bool) (groups []raft.GroupID) {
	for _, g := range o.Groups {
		if holds(g) {
			groups = append(groups, g.Group)
		}
	}
	return groups
}

func nameGroups(groups []raft.GroupID) string {
	if len(groups) == 1 {
		return fmt.Sprint("group ", groups[0])
	}
	return fmt.Sprintf("group %d and %d more", groups[0], len(groups)-1)
}
