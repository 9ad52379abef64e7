package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft"
)

func TestEachCheckOfReadinessCanFail(t *testing.T) {
	for name, s := range map[string]raft.Status{
		"leader":   {CommitIndex: 5},
		"applied":  {Leader: "b", CommitIndex: 6},
		"node":     {Leader: "b", Causes: []raft.Cause{raft.CauseStarting}},
		"member":   {Leader: "b", Causes: []raft.Cause{raft.CauseNotMember}},
		"snapshot": {Leader: "b", Receiving: &raft.SnapshotTransfer{}},
		"state":    {Leader: "b", ID: "a", Comparison: &raft.Comparison{Differing: []raft.NodeID{"a"}}},
	} {
		for _, c := range s.Readiness(raft.ReadyOptions{MaxLag: 5}) {
			assert.Equal(t, c.Name == name, c.Failure != "", "check %s in case %s", c.Name, name)
		}
	}
}
