package core

import (
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// RefuseStalledRequests returns refusals for the entries and chunks whose answers wait for a write without room. A
// replica on a host sends them after the replies of each step. That wait has no bound, and other groups would share it:
// their answers follow in order, and an unanswered request holds receive budget. A refusal promises nothing.
func (d *Driver) RefuseStalledRequests() (refusals []reply) {
	if d.budget.unsaved == nil {
		return nil
	}
	err := fmt.Errorf("%w: a write of node %s waits for room", proto.ErrDiskFull, d.core.settings.ID)
	refuse := func(r reply) bool {
		switch r.response.(type) {
		case *proto.AppendResponse, *proto.SnapshotResponse:
			refusals = append(refusals, reply{respond: r.respond, err: err})
			return true
		default:
			return false
		}
	}
	d.appendReplies, d.replies = slices.DeleteFunc(d.appendReplies, refuse), slices.DeleteFunc(d.replies, refuse)
	return refusals
}
