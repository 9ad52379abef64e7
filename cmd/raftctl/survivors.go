package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/recovery"
)

// candidate is one of several directories that are compared.
type candidate struct {
	Dir           string `json:"dir"`
	Error         string `json:"error,omitempty"`
	*survivorView        // nil after an error
}

// compareLog returns a positive number if c has the more recent log.
func (c candidate) compareLog(other candidate) int {
	return cmp.Or(cmp.Compare(c.LastTerm, other.LastTerm), cmp.Compare(c.LastIndex, other.LastIndex))
}

func (c candidate) findings() finding.Record { return recovery.FindingsOf(c.Survivor) }

// compareSurvivors inspects several directories, and says which to recover.
func (t *tool) compareSurvivors() error {
	var all []candidate
	var unread, damaged error
	rows := []row{{"DIRECTORY", "NODE", "CLUSTER", "LAST TERM", "LAST INDEX", "COMMIT INDEX"}}
	for _, dir := range t.args {
		s, err := recovery.InspectDataDir(dir)
		if err == nil {
			c := candidate{Dir: dir, survivorView: viewSurvivor(s)}
			all, rows = append(all, c), append(rows, row{dir, markWitness(s.ID, s.Witness), c.Cluster[:8], s.LastTerm, s.LastIndex, s.CommitIndex})
			continue
		}
		all, rows = append(all, candidate{Dir: dir, Error: err.Error()}), append(rows, row{dir, "", "", "", "", ""})
		if errors.Is(err, raft.ErrCorrupt) {
			t.warnf("%s is damaged and cannot be recovered. It may have had more entries than the others.", dir)
			damaged = cmp.Or(damaged, withSalvageHint(err))
		} else {
			unread = cmp.Or(unread, err)
		}
	}
	value := object{"directories": all}
	best, err := bestSurvivor(all)
	if err == nil && unread == nil { // a directory that is in use or misspelled may be the best
		value["recover"] = best.Dir
		rows = append(rows, row{}, row{fmt.Sprintf("If the majority is lost for good, recover %s: %s", best.Dir, suggest("recover", []string{best.Dir, string(best.ID)}))})
		for _, c := range all {
			switch {
			case c.survivorView == nil || c.Cluster != best.Cluster || c.compareLog(best) <= 0:
			case c.Witness:
				t.warnf(`the witness in %s has a later log than %s, and those entries may be acknowledged. If it and the remaining data members `+
					`are a majority, start them and recover nothing: it passes the entries on. Otherwise "%s" shows what a recovery may lose.`,
					c.Dir, best.Dir, suggest("log", []string{c.Dir}, "-from", fmt.Sprint(best.CommitIndex+1)))
			case c.findings().Bars(finding.Recovery):
				t.warnf(`%s has a later log than %s, but %v. Keep it: "raftctl log" shows what would be lost.`, c.Dir, best.Dir, c.findings().Check(finding.Recovery))
			default:
				t.warnf(`%s has a later log than %s, but is not a member and cannot be recovered. "raftctl log" shows what would be lost.`, c.Dir, best.Dir)
			}
		}
		if best.OlderCopy {
			t.warnf("the host of %s has found its directory to be an older copy. The log may lack acknowledged entries.", best.Dir)
		}
		if best.LacksSnapshot {
			t.warnf("no snapshot in %s has the entries before %d. "+
				"Unless the state machine keeps its own state, bring the snapshots back or leave it out.", best.Dir, best.FirstIndex)
		}
	}
	return cmp.Or(t.print(value, rows...), unread, damaged, err)
}

// bestSurvivor returns the member with the most recent log, among those that no finding bars.
func bestSurvivor(all []candidate) (candidate, error) {
	members := slices.DeleteFunc(slices.Clone(all), func(c candidate) bool {
		return c.survivorView == nil || !c.findings().Counts(finding.Recovery)
	})
	if len(members) == 0 {
		return candidate{}, errors.New("none of these nodes is a member of a cluster, so none can be recovered")
	}
	isSound := func(c candidate) bool { return !c.findings().Bars(finding.Recovery) }
	first := slices.IndexFunc(members, isSound)
	if i := slices.IndexFunc(members, func(c candidate) bool { return !c.Witness }); first < 0 && i >= 0 {
		return candidate{}, fmt.Errorf("no sound state is left, for in %s %v: restore a backup, or accept that state with raftctl recover -force",
			members[i].Dir, members[i].findings().Check(finding.Recovery))
	} else if first < 0 {
		return candidate{}, errors.New("only a witness is left, which has no state and cannot be recovered: restore a backup")
	}
	best := members[first]
	for _, c := range members {
		if c.Cluster != best.Cluster {
			return candidate{}, fmt.Errorf("%s and %s belong to different clusters, so their logs cannot be compared", best.Dir, c.Dir)
		}
		if order := c.compareLog(best); isSound(c) && (order > 0 || order == 0 && best.LacksSnapshot) {
			best = c
		}
	}
	return best, nil
}
