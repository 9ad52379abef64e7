package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft"
)

func TestRunningMemberKeepsAnAddressThatWorks(t *testing.T) {
	withThreeNodes(t, func(t *testing.T, all map[raft.NodeID]servedNode) {
		for _, s := range all {
			assert.Contains(t, expect(t, s, 400, `POST /members {"id":"c","address":"c:8003"}`), "does not answer at c:8003")
			assert.Contains(t, expect(t, s, 400, `POST /members {"id":"a","address":"a:8001"}`), "is a:1")
			assert.Equal(t, "c:1", memberIn(s.node.Status(), "c").Address)
		}
		expect(t, all["b"], 200, `POST /members {"id":"c","address":"alias.c:1"}`)
		expect(t, all["b"], 200, `POST /members {"id":"a","address":"alias.a:1"}`)
		assert.Equal(t, "alias.a:1", memberIn(all["a"].node.Status(), "a").Address)
		assert.NotContains(t, expect(t, all["b"], 421, "POST /transfer"), "a:1", "no browser can use that address")
	})
}

func TestOnlyAddChangesNoMember(t *testing.T) {
	withThreeNodes(t, func(t *testing.T, all map[raft.NodeID]servedNode) {
		leader := all["a"]
		before := leader.node.Status().Members
		for member, code := range map[string]string{
			`"id":"a","address":"a:1","role":"learner"`: "member_exists",
			`"id":"b","address":"b:1","role":"learner"`: "member_exists",
			`"id":"b","address":"alias.b:1"`:            "member_exists",
			`"id":"d","address":"d:1","role":"learner"`: "cannot_follow",
		} {
			assert.Contains(t, expect(t, leader, 409, `POST /members {"only_add":true,`+member+`}`), code)
		}
		expect(t, leader, 200, `POST /members {"only_add":true,"id":"b","address":"b:1"}`)
		expect(t, leader, 400, `POST /members {"only_add":true,"id":"d","address":"d:1","replaces":"b"}`)
		expect(t, all["b"], 421, `POST /members {"only_add":true,"id":"c","address":"c:1","role":"learner"}`)
		assert.Equal(t, before, leader.node.Status().Members)
	})
}
