package hosts_test

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// loseThreeOfFive leaves a and b stopped. Group 1 keeps its majority, and group 2 has only a. Groups 3 and 4 have both of
// them among five, and b has the newer log in 3, and a in 4. Each has its commandsOf.
func (f *fleet) loseThreeOfFive() {
	for i, members := range [][]raft.NodeID{abc, {"a", "c", "d"}, f.ids, f.ids} {
		group := raft.GroupID(i + 1)
		f.createOnAll(group, members...)
		f.leader(group)
		time.Sleep(electionTimeout)
		f.makeLeader(group, "c")
		f.propose(group, "first")
		f.awaitEqual(group, members...)
		if behind := map[raft.GroupID]raft.NodeID{3: "a", 4: "b"}[group]; behind != "" {
			require.NoError(f.t, f.node(behind, group).Stop(f.context()))
			members = slices.DeleteFunc(slices.Clone(members), func(id raft.NodeID) bool { return id == behind })
		}
		f.propose(group, commandsOf(group)[1])
		f.awaitEqual(group, members...)
	}
	f.crash(f.ids...)
}

// describe inspects directories, and passes each description through JSON, as on the way to another machine.
func (f *fleet) describe(ids ...raft.NodeID) (survivors []raft.HostSurvivor) {
	f.t.Helper()
	for _, id := range ids {
		s, err := recovery.InspectHostDir(f.t.Context(), f.machines[id].disk, "host", nil)
		require.NoError(f.t, err)
		data, err := json.Marshal(s)
		require.NoError(f.t, err)
		survivors = append(survivors, raft.HostSurvivor{})
		require.NoError(f.t, json.Unmarshal(data, &survivors[len(survivors)-1]))
	}
	return survivors
}

func (f *fleet) recoverHost(id raft.NodeID, survivors []raft.HostSurvivor) error {
	r := recovery.HostRecovery{Draw: rand.Uint64}
	data, err := json.Marshal(survivors)
	require.NoError(f.t, err)
	require.NoError(f.t, json.Unmarshal(data, &r.Survivors))
	return r.InDir(f.t.Context(), f.machines[id].disk, "host")
}

func (f *fleet) requireRecovered() {
	f.t.Helper()
	f.start("a", "b")
	for i, want := range []string{"a:voter b:voter c:voter ", "a:voter ", "b:voter ", "a:voter "} {
		group := raft.GroupID(i + 1)
		require.Equal(f.t, want, f.roles(group))
		require.Equal(f.t, commandsOf(group), f.awaitEqual(group, f.leader(group)))
	}
	require.False(f.t, f.has("a", 3) || f.has("b", 4), "an older replica is left")
}

func TestRecoveryTakesTheNewestSurvivorOfEachGroupWithoutAMajority(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, options{}, func(t *testing.T, f *fleet) {
		f.loseThreeOfFive()
		survivors := f.describe("a", "b")
		plan, err := raft.PlanRecovery(survivors[1], survivors[0])
		require.NoError(t, err)
		require.Equal(t, raft.RecoveryPlan{Lost: []raft.NodeID{"c", "d", "e"}, Groups: []raft.GroupRecovery{
			{Group: 1, HasMajority: true},
			{Group: 2, Survivor: "a"},
			{Group: 3, Survivor: "b", Discards: []raft.NodeID{"a"}},
			{Group: 4, Survivor: "a", Discards: []raft.NodeID{"b"}},
		}}, plan)
		for _, id := range []raft.NodeID{"b", "a", "b", "a"} {
			require.NoError(t, f.recoverHost(id, survivors))
		}
		require.Equal(t, survivors[0].Replicas[0], f.describe("a")[0].Replicas[0], "group 1 was touched")
		f.requireRecovered()
		require.NoError(t, f.leading(3).AddVoter(f.context(), fixture.Member("a")))
		require.Equal(t, commandsOf(3), f.awaitEqual(3, "a", "b"))
	})
}

// It is repeated with the old descriptions, or, as on one machine, with new ones.
func TestRecoveryOfHostsSurvivesACrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	var disks [2]*vfs.Memory
	inBubble(t, 5, options{}, func(_ *testing.T, f *fleet) {
		f.loseThreeOfFive()
		disks = [2]*vfs.Memory{f.machines["a"].disk, f.machines["b"].disk}
	})
	for operation, isOver := 0, false; !isOver; operation += testenv.Size(5, 1) {
		for _, inspectsAgain := range []bool{false, true} {
			inBubble(t, 2, options{}, func(t *testing.T, f *fleet) {
				f.stop("a", "b")
				a, b := f.machines["a"], f.machines["b"]
				a.disk, b.disk = disks[0].CrashClone(vfs.CrashKeep, 0), disks[1].CrashClone(vfs.CrashKeep, 0)
				survivors := f.describe("a", "b")
				a.disk.FailAfter(a.disk.Operations() + operation)
				isOver = f.recoverHost("a", survivors) == nil
				a.disk = a.disk.CrashClone(crashModes[operation%len(crashModes)], uint64(operation))
				if inspectsAgain {
					survivors = f.describe("a", "b")
				}
				require.NoError(t, f.recoverHost("b", survivors))
				require.NoError(t, f.recoverHost("a", survivors))
				f.requireRecovered()
			})
		}
	}
}

func TestRecoveryRefusesADescriptionThatIsOutOfDate(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, options{}, func(t *testing.T, f *fleet) {
		f.loseThreeOfFive()
		survivors := f.describe("a", "b")
		require.ErrorContains(t, f.recoverHost("c", survivors), "not among the survivors")
		_, err := raft.PlanRecovery(survivors[0], survivors[0])
		require.ErrorIs(t, err, raft.ErrInvalidChange)

		f.start("a", "c", "d")
		f.propose(3, "only a has this") // the old plan would delete it
		f.stop("a", "c", "d")
		files := f.machines["a"].disk.Files()
		require.ErrorContains(t, f.recoverHost("a", survivors), "has changed since it was inspected")
		require.Equal(t, files, f.machines["a"].disk.Files())
	})
}

func TestVerifyHostNamesTheDamagedGroup(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		s.runTwoGroups()
		flipIn(t, s.groupPath("a", 2)+".1", ".snap", "first")
		files := filesIn(t, s.hostDir("a"))
		found, err := raft.VerifyHost(t.Context(), s.hostDir("a"))
		require.NoError(t, err)
		require.Equal(t, [2]bool{false, true}, [2]bool{found.Replicas[0].Damaged, found.Replicas[1].Damaged})
		require.Contains(t, found.Replicas[1].Problem, ".snap")
		require.Equal(t, files, filesIn(t, s.hostDir("a")))

		survivor, err := raft.InspectHost(t.Context(), s.hostDir("b"))
		require.NoError(t, err)
		require.NoError(t, raft.RecoverHost(t.Context(), s.hostDir("b"), survivor))
		s.start("b")
		require.Len(t, s.awaitEqual(2, "b"), 3)
		_, err = raft.InspectHost(t.Context(), s.hostDir("b"))
		require.ErrorIs(t, err, raft.ErrDataDirInUse)
	})
}

func TestRecoveryKeepsAWholeReplicaBesideOneWithoutItsSnapshot(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, options{}, func(t *testing.T, f *fleet) {
		f.loseThreeOfFive()
		survivors := f.describe("a", "b")
		survivors[0].Replicas[3].FirstIndex = 3
		plan, err := raft.PlanRecovery(survivors...)
		require.NoError(t, err)
		require.Contains(t, plan.Groups[3].Warning, "the replica on b is left")
		require.Equal(t, raft.GroupRecovery{Group: 4, Survivor: "a", LacksSnapshot: true, Warning: plan.Groups[3].Warning}, plan.Groups[3])
	})
}

func TestSecondRecoveryKeepsWhatTheFirstHasLost(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		f.makeLeader(1, "c")
		f.stop("a")
		f.propose(1, "acknowledged")
		f.crash("b", "c")
		require.NoError(t, f.recoverHost("a", f.describe("a")))
		f.start("a")
		require.NoError(t, f.leading(1).AddLearner(f.context(), fixture.Member("x")))
		require.NoError(t, f.leading(1).RemoveMember(f.context(), "x"))
		f.stop("a")
		plan, err := raft.PlanRecovery(f.describe("a", "c")...)
		require.NoError(t, err)
		require.Empty(t, plan.Groups[0].Discards)
		require.Contains(t, plan.Groups[0].Warning, "different clusters")
	})
}
