package driver

import (
	"fmt"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// RefuseStalledRequests returns refusals for the entries and chunks whose answers wait for a write that lacks disk space. A
// replica on a host sends them after the replies of each step. That wait has no bound, and other groups would share it:
// their answers follow in order, and an unanswered request holds receive budget. A refusal promises nothing.
func (d *Driver) RefuseStalledRequests() []core.Reply {
	if d.shortage.unsaved == nil {
		return nil
	}
	return d.core.RefuseAcks(fmt.Errorf("%w: a write of node %s is waiting for disk space", proto.ErrDiskFull, d.core.ID()))
}
