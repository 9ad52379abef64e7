package recovery

import (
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

func TestPlanNeverRecoversAWitnessNorDiscardsItsLaterEntries(t *testing.T) {
	recovered := hostOfFive("a", 11)
	r := &recovered.Replicas[0]
	r.Members = r.Members[:1]
	r.Configuration = proto.Configuration{Members: r.Members, Incoming: []proto.NodeID{"a"}}.Encode()
	r.Cluster, r.LastTerm, r.ConfigurationIndex, r.IsJustRecovered = "new", proto.NextHistory(2, 1), 11, true

	for name, test := range map[string]struct {
		hosts   []HostSurvivor
		want    GroupRecovery
		warning string
	}{
		"equal logs": {[]HostSurvivor{hostOfFive("a", 10), hostOfFive("w", 10)}, GroupRecovery{Survivor: "a", Discards: []proto.NodeID{"w"}}, "^$"},
		"later log":  {[]HostSurvivor{hostOfFive("a", 10), hostOfFive("w", 20)}, GroupRecovery{Survivor: "a"}, "^the replica on w is left as it is: it is a witness"},
		"repeated":   {[]HostSurvivor{recovered, hostOfFive("w", 20)}, GroupRecovery{HasMajority: true}, "^the replica on w is left as it is: it is a witness"},
		"majority":   {[]HostSurvivor{hostOfFive("a", 10), hostOfFive("b", 9), hostOfFive("w", 20)}, GroupRecovery{HasMajority: true}, "^$"},
		"alone":      {[]HostSurvivor{hostOfFive("w", 20)}, GroupRecovery{}, "restore the group from a backup"},
	} {
		plan, err := Plan(test.hosts)
		require.NoError(t, err, name)
		require.Regexp(t, test.warning, plan.Groups[0].Warning, name)
		test.want.Group, test.want.Warning = 1, plan.Groups[0].Warning
		require.Equal(t, []GroupRecovery{test.want}, plan.Groups, name)
	}
}
