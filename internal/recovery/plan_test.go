package recovery

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// hostOfFive describes a host with one replica of a group that has the data members a to d, and the witness w.
func hostOfFive(id proto.NodeID, last proto.Index) HostSurvivor {
	c := proto.Configuration{Incoming: []proto.NodeID{"a", "b", "c", "d", "w"}}
	for _, voter := range c.Incoming {
		c.Members = append(c.Members, proto.Member{ID: voter, Address: string(voter) + ":1", Role: proto.Voter, Witness: voter == "w"})
	}
	s := Survivor{ID: id, Term: 2, LastTerm: 2, LastIndex: last, FirstIndex: 1, ConfigurationIndex: 1, Members: c.Members, Witness: id == "w"}
	if s.Witness {
		s.FirstIndex = 5
	}
	return HostSurvivor{Host: id, Replicas: []ReplicaSurvivor{{Group: 1, Survivor: s, Cluster: "old", Configuration: c.Encode()}}}
}

// planCase is the plan that some hosts must get for group 1.
type planCase struct {
	hosts   []HostSurvivor
	want    GroupRecovery
	warning string // a pattern
}

func requirePlans(t *testing.T, cases map[string]planCase) {
	for name, test := range cases {
		plan, err := Plan(test.hosts)
		require.NoError(t, err, name)
		require.Regexp(t, test.warning, plan.Groups[0].Warning, name)
		test.want.Group, test.want.Warning = 1, plan.Groups[0].Warning
		require.Equal(t, []GroupRecovery{test.want}, plan.Groups, name)
	}
}

func TestPlanNeverRecoversAWitnessNorDiscardsItsLaterEntries(t *testing.T) {
	recovered := hostOfFive("a", 11)
	r := &recovered.Replicas[0]
	r.Members = r.Members[:1]
	r.Configuration = proto.Configuration{Members: r.Members, Incoming: []proto.NodeID{"a"}}.Encode()
	r.Cluster, r.LastTerm, r.ConfigurationIndex, r.IsJustRecovered = "new", proto.NextHistory(2, 1), 11, true

	requirePlans(t, map[string]planCase{
		"equal logs": {[]HostSurvivor{hostOfFive("a", 10), hostOfFive("w", 10)}, GroupRecovery{Survivor: "a", Discards: []proto.NodeID{"w"}}, "^$"},
		"later log":  {[]HostSurvivor{hostOfFive("a", 10), hostOfFive("w", 20)}, GroupRecovery{Survivor: "a"}, "^the replica on w is left as it is: it is a witness"},
		"repeated":   {[]HostSurvivor{recovered, hostOfFive("w", 20)}, GroupRecovery{HasMajority: true}, "^the replica on w is left as it is: it is a witness"},
		"majority":   {[]HostSurvivor{hostOfFive("a", 10), hostOfFive("b", 9), hostOfFive("w", 20)}, GroupRecovery{HasMajority: true}, "^$"},
		"alone":      {[]HostSurvivor{hostOfFive("w", 20)}, GroupRecovery{}, "restore the group from a backup"},
	})
}

func divergedOfFive(id proto.NodeID, last proto.Index) HostSurvivor {
	s := hostOfFive(id, last)
	s.Replicas[0].Diverged, s.Replicas[0].Incarnation = true, 9 // so that it would win a tie
	return s
}

func TestPlanNeverRecoversADivergedStateNorDiscardsItsLaterEntries(t *testing.T) {
	olderCopy := hostOfFive("a", 5)
	olderCopy.Replicas[0].OlderCopy = true
	requirePlans(t, map[string]planCase{
		"equal logs":   {[]HostSurvivor{divergedOfFive("a", 10), hostOfFive("b", 10)}, GroupRecovery{Survivor: "b", Discards: []proto.NodeID{"a"}}, "^$"},
		"later log":    {[]HostSurvivor{divergedOfFive("a", 20), hostOfFive("b", 10)}, GroupRecovery{Survivor: "b"}, "^the replica on a is left as it is: its state"},
		"majority":     {[]HostSurvivor{divergedOfFive("a", 20), hostOfFive("b", 10), hostOfFive("w", 10)}, GroupRecovery{HasMajority: true}, "^$"},
		"all diverged": {[]HostSurvivor{divergedOfFive("a", 10), divergedOfFive("b", 10), hostOfFive("w", 10)}, GroupRecovery{HasMajority: true}, "^no intact replica has a sound state"},
		"older copy":   {[]HostSurvivor{olderCopy, hostOfFive("b", 10)}, GroupRecovery{Survivor: "b"}, "^the replica on a is left as it is: its directory is an older copy"},
		"alone":        {[]HostSurvivor{divergedOfFive("a", 10), hostOfFive("w", 10)}, GroupRecovery{}, "or accept such a state"},
	})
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
