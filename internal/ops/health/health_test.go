package health

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft"
)

// cluster is the answer of ClusterStatus for the voters a, b and c and the learner d. a leads.
type cluster []raft.MemberStatus

func newCluster() (c cluster) {
	for _, id := range []raft.NodeID{"a", "b", "c", "d"} {
		status := raft.Status{ID: id, Role: raft.Follower, Term: 2, Leader: "a"}
		c = append(c, raft.MemberStatus{Member: raft.Member{ID: id, Role: raft.Voter}, Status: status})
	}
	c[0].Status.Role, c[3].Member.Role = raft.Leader, raft.Learner
	return c
}

// A fault changes the statuses. Each letter of members is an id.
type fault func(cluster)

func each(members string, change func(*raft.MemberStatus)) fault {
	return func(c cluster) {
		for _, id := range members {
			change(&c[id-'a'])
		}
	}
}

func has(members string, cause raft.Cause) fault {
	return each(members, func(m *raft.MemberStatus) {
		m.Status.Causes = append(m.Status.Causes, cause)
		if cause == raft.CauseNoLeader {
			m.Status.Role, m.Status.Leader = raft.PreCandidate, ""
		}
	})
}

func answers(members string, err error) fault {
	return each(members, func(m *raft.MemberStatus) { m.Status, m.Err = raft.Status{}, err })
}

// unreached members do not answer the reporting node.
func unreached(members string) fault { return answers(members, errors.New("timeout")) }

// dead members do not answer the leader either.
func dead(members string) fault {
	return func(c cluster) {
		unreached(members)(c)
		for _, id := range members {
			c[0].Status.Peers = append(c[0].Status.Peers, raft.PeerStatus{ID: raft.NodeID(id), Trouble: "timeout"})
		}
	}
}

func TestReportOfAFollower(t *testing.T) {
	receiving := each("b", func(m *raft.MemberStatus) { m.Status.Receiving = new(raft.SnapshotTransfer) })
	wiped := answers("c", raft.ErrNoData)
	laterTerm := each("b", func(m *raft.MemberStatus) { m.Status.Term++ })
	behind := each("c", func(m *raft.MemberStatus) { m.Status.LeaderCommitIndex++ })
	damaged := each("c", func(m *raft.MemberStatus) { m.Status.Scrub = &raft.ScrubStatus{Found: "a checksum"} })
	diverged := each("c", func(m *raft.MemberStatus) { m.Status.Comparison = &raft.Comparison{Differing: []raft.NodeID{"c"}} })
	for name, test := range map[string]struct {
		faults []fault
		want   string // a pattern for "state: headline. advice"
	}{
		"no fault":        {nil, `^healthy: 3 of 3 voters are ready\. $`},
		"load":            {[]fault{has("a", raft.CauseUncommitted), has("abc", raft.CauseUnapplied)}, `^healthy`},
		"dead voter":      {[]fault{dead("c")}, `^degraded: 2 of 3 voters are ready. No answer from c: start .* frozen.* Stop no other`},
		"wiped voter":     {[]fault{wiped}, `^degraded: 2 of 3 voters are ready. Unless c rejoins by itself.* .raftctl add c.* Stop no other`},
		"dead learner":    {[]fault{dead("d")}, `^degraded: 3 of 3 voters are ready, but not d. No answer from d: .* says why.$`},
		"returning voter": {[]fault{has("d", raft.CauseNotVoting)}, `^degraded: .* Wait for d.* Stop no other`},
		"dead majority": {[]fault{dead("acd"), has("b", raft.CauseNoLeader)},
			`^down: 1 of 3 voters runs, 2 are needed. No answer from a, c, d: .* If only b is cut off`},
		"lost majority":        {[]fault{dead("ac"), has("bd", raft.CauseNoLeader), has("b", raft.CauseMajorityLost)}, `^down: .* has lost its data`},
		"election":             {[]fault{dead("a"), has("bcd", raft.CauseNoLeader)}, `^down: 2 of 3 voters run, and none leads. Wait for the election`},
		"election, hung disks": {[]fault{has("abcd", raft.CauseNoLeader), has("bc", raft.CauseDiskStalled)}, `^down: .* disk hang on b, c`},
		"one hung disk":        {[]fault{has("c", raft.CauseDiskStalled)}, `^degraded: 2 of 3 .* disk hang on c`},
		"two hung disks":       {[]fault{has("bc", raft.CauseDiskStalled)}, `^down: 1 of 3 voters can store entries, 2 are needed. .* disk hang on b, c`},
		"dead and hung":        {[]fault{dead("c"), has("b", raft.CauseDiskStalled)}, `^down: .* from c.* disk hang on b`},
		"dead and receiving":   {[]fault{dead("c"), receiving}, `^down: .* from c.* Wait for b`},
		"unreached and hung":   {[]fault{unreached("c"), has("b", raft.CauseDiskStalled)}, `^degraded`},
		"one full disk":        {[]fault{has("c", raft.CauseDiskFull)}, `^degraded: 3 of 3 voters are ready, and disks are full. .* no disk space for commands on c`},
		"full and behind":      {[]fault{has("c", raft.CauseDiskFull), behind}, `^degraded: 2 of 3 voters are ready. There is no disk space for commands on c`},
		"full disks":           {[]fault{has("abc", raft.CauseDiskFull)}, `^down: .* no disk space for commands on a, b, c`},
		"own link to leader": {[]fault{unreached("a"), has("b", raft.CauseNoLeader)},
			`^degraded: b does not reach the leader a, which c follows.* link between b and a`},
		"leader of an old term": {[]fault{unreached("a"), has("b", raft.CauseNoLeader), laterTerm}, `^down`},
		"leader stepped down":   {[]fault{has("a", raft.CauseNoLeader)}, `^down`},
		"other link to leader":  {[]fault{has("c", raft.CauseNoLeader)}, `^degraded: .* on c. If it lasts, repair the link to the leader`},
		"snapshots fail": {[]fault{has("abc", raft.CauseSnapshotFailed)},
			`^degraded: 3 of 3 voters are ready, and snapshots fail. Snapshots fail on a, b, c`},
		"transfer fails":       {[]fault{receiving, has("b", raft.CauseSnapshotFailed)}, `^degraded: 2 of 3 .* Snapshots fail on b`},
		"stuck follower":       {[]fault{has("c", raft.CauseApplyStalled)}, `^degraded: 2 of 3 voters are ready. The state machine makes no progress on c[^W]*$`},
		"stuck leader":         {[]fault{has("a", raft.CauseApplyStalled)}, `^down: .* The state machine makes no progress on a`},
		"not admitted":         {[]fault{has("d", raft.CauseNotVoting), has("d", raft.CauseNotAdmitted)}, `^degraded: .* Config.Admit`},
		"leader refuses":       {[]fault{has("a", raft.CausePeerRefused)}, `^degraded: .* second process`},
		"follower has refused": {[]fault{has("b", raft.CausePeerRefused)}, `^healthy`},
		"damage":               {[]fault{damaged}, `^degraded: .* Files of c are damaged`},
		"divergence":           {[]fault{diverged}, `^degraded: 2 of 3 voters are ready. The state of c differs[^W]*$`},
		"being repaired":       {[]fault{has("b", raft.CauseRepairing), answers("acd", raft.ErrNotLeader)}, `^down: b awaits its repair. The others may be fine`},
		"other being repaired": {[]fault{answers("c", raft.ErrNotLeader)}, `^degraded: 2 of 3 voters are ready. Wait for c`},
		"other has stopped":    {[]fault{answers("c", raft.ErrStopped)}, `^degraded: 2 of 3 voters are ready. Read why c has stopped`},
		"other at its address": {[]fault{answers("c", raft.ErrWrongNode)}, `^degraded: .* Another node or cluster answers for c`},
		"words decide nothing": {[]fault{answers("c", errors.New("c has no data"))}, `^degraded: .* No answer from c`},
		"no entries arrive":    {[]fault{has("c", raft.CauseLogBehind), has("c", raft.CauseApplyStalled)}, `^degraded: .* No entries arrive on c`},
		"one hang":             {[]fault{has("c", raft.CauseCommandHangs)}, `^degraded: 2 of 3 voters are ready, and a command hangs. A command hangs on c`},
		"stopped":              {[]fault{has("b", raft.CauseStopped)}, `^down: b has stopped`},
	} {
		c := newCluster()
		for _, fault := range test.faults {
			fault(c)
		}
		r := Of(c[1].Status, c, raft.ReadyOptions{}, nil)
		assert.Regexp(t, test.want, fmt.Sprintf("%s: %s. %s", r.State, r.Headline, r.Advice), name)
		serveDespite := []string{"snapshots fail", "leader refuses", "damage", "one full disk", "full disks"}
		assert.Equal(t, r.State == Healthy || slices.Contains(serveDespite, name), r.AllServe, name)
	}
}

// A status does not tell whether its node is one of many replicas in a directory.
func TestAdviceToDiscardDataSparesOtherGroups(t *testing.T) {
	for name, change := range map[string]func(*raft.MemberStatus){
		"two clusters": func(m *raft.MemberStatus) { m.Status.OtherCluster = []raft.NodeID{"x"} },
		"divergence":   func(m *raft.MemberStatus) { m.Status.Comparison = &raft.Comparison{Differing: []raft.NodeID{"b"}} },
	} {
		c := newCluster()
		each("ab", change)(c)
		advice := Of(c[0].Status, c, raft.ReadyOptions{}, nil).Advice
		assert.Contains(t, advice, "Host.Delete", name)
		assert.NotContains(t, advice, "director", name)
	}
}
