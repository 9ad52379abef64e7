package recovery

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func divergedOfFive(id proto.NodeID, last proto.Index) HostSurvivor {
	s := hostOfFive(id, last)
	s.Replicas[0].Diverged, s.Replicas[0].Incarnation = true, 9 // so that it would win a tie
	return s
}

func TestPlanNeverRecoversADivergedStateNorDiscardsItsLaterEntries(t *testing.T) {
	olderCopy := hostOfFive("a", 5)
	olderCopy.Replicas[0].OlderCopy = true
	for name, test := range map[string]struct {
		hosts   []HostSurvivor
		want    GroupRecovery
		warning string
	}{
		"equal logs":   {[]HostSurvivor{divergedOfFive("a", 10), hostOfFive("b", 10)}, GroupRecovery{Survivor: "b", Discards: []proto.NodeID{"a"}}, "^$"},
		"later log":    {[]HostSurvivor{divergedOfFive("a", 20), hostOfFive("b", 10)}, GroupRecovery{Survivor: "b"}, "^the replica on a is left as it is: its state"},
		"majority":     {[]HostSurvivor{divergedOfFive("a", 20), hostOfFive("b", 10), hostOfFive("w", 10)}, GroupRecovery{HasMajority: true}, "^$"},
		"all diverged": {[]HostSurvivor{divergedOfFive("a", 10), divergedOfFive("b", 10), hostOfFive("w", 10)}, GroupRecovery{HasMajority: true}, "^no intact replica has a sound state"},
		"older copy":   {[]HostSurvivor{olderCopy, hostOfFive("b", 10)}, GroupRecovery{Survivor: "b"}, "^the replica on a is left as it is: its directory is an older copy"},
		"alone":        {[]HostSurvivor{divergedOfFive("a", 10), hostOfFive("w", 10)}, GroupRecovery{}, "or accept such a state"},
	} {
		plan, err := Plan(test.hosts)
		require.NoError(t, err, name)
		require.Regexp(t, test.warning, plan.Groups[0].Warning, name)
		test.want.Group, test.want.Warning = 1, plan.Groups[0].Warning
		require.Equal(t, []GroupRecovery{test.want}, plan.Groups, name)
	}
}

// Of equal logs the survivor is the one that makes the others needless.
func TestPlanDeletesNoEntriesThatOnlyTheEndOfALogCovers(t *testing.T) {
	with := func(id proto.NodeID, last, first, retained proto.Index) HostSurvivor {
		s := hostOfFive(id, last)
		s.Replicas[0].FirstIndex, s.Replicas[0].RetainedFrom, s.Replicas[0].Incarnation = first, retained, uint64(id[0]) // b wins a tie
		s.Replicas[0].CommitIndex = last
		return s
	}
	for name, test := range map[string]struct {
		a, b     HostSurvivor
		survivor proto.NodeID
		discards []proto.NodeID
	}{
		"tie":                     {with("a", 20, 5, 0), with("b", 20, 5, 0), "b", []proto.NodeID{"a"}},
		"longer log":              {with("a", 20, 5, 0), with("b", 20, 9, 0), "a", []proto.NodeID{"b"}},
		"retains":                 {with("a", 20, 5, 7), with("b", 20, 5, 0), "a", []proto.NodeID{"b"}},
		"retains, and is behind":  {with("a", 19, 5, 7), with("b", 20, 5, 8), "b", nil},
		"survivor retains it too": {with("a", 19, 5, 7), with("b", 20, 5, 7), "b", []proto.NodeID{"a"}},
	} {
		plan, err := Plan([]HostSurvivor{test.a, test.b})
		require.NoError(t, err, name)
		require.Equal(t, test.survivor, plan.Groups[0].Survivor, name)
		require.Equal(t, test.discards, plan.Groups[0].Discards, name)
		require.Equal(t, test.discards == nil, strings.Contains(plan.Groups[0].Warning, "retains the entries from 7"), name)
	}
}

// The description is from before the finding.
func TestRecoveryRefusesADescriptionThatLacksAFinding(t *testing.T) {
	r := HostRecovery{Survivors: []HostSurvivor{hostOfFive("a", 20), hostOfFive("b", 10)}}
	plan, err := Plan(r.Survivors)
	require.NoError(t, err)
	present := hostOfFive("a", 20)
	present.Replicas[0].Diverged = true
	_, _, err = r.partOf(present, plan)
	require.ErrorIs(t, err, proto.ErrInvalidChange)
}

func TestDescriptionThatIsSilentOnDivergenceIsRefused(t *testing.T) {
	want := divergedOfFive("a", 20)
	text, err := json.Marshal(want)
	require.NoError(t, err)
	var read HostSurvivor
	require.NoError(t, json.Unmarshal(text, &read))
	require.Equal(t, want, read)
	require.ErrorIs(t, json.Unmarshal([]byte(strings.Replace(string(text), `"diverged":true,`, "", 1)), &read), proto.ErrInvalidChange)
}
