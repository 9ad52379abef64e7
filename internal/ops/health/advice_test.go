package health

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft"
)

// A status does not tell whether its node is one of many replicas in a directory.
func TestAdviceToDiscardDataSparesOtherGroups(t *testing.T) {
	for name, change := range map[string]func(*raft.MemberStatus){
		"two clusters": func(m *raft.MemberStatus) { m.Status.OtherCluster = []raft.NodeID{"x"} },
		"divergence":   func(m *raft.MemberStatus) { m.Status.Comparison = &raft.Comparison{Differing: []raft.NodeID{"b"}} },
	} {
		c := newCluster()
		each("ab", change)(c)
		advice := Of(c[0].Status, c, raft.ReadyOptions{}).Advice
		assert.Contains(t, advice, "Host.Delete", name)
		assert.NotContains(t, advice, "director", name)
	}
}
