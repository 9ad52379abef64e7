package replica

import (
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/compare"
	proto "github.com/raft/raft/internal/proto"
)

// inheritedRecord returns what the disk that follows a repair must know about the state machine. If that has
// kept its state, the finding about it still holds. If the damaged disk could not be read, there may
// have been a finding.
func (r *Replica) inheritedRecord() proto.Learned {
	switch last := r.divergence; {
	case !r.keepsState():
		return proto.Learned{}
	case last == nil:
		return proto.Learned{Divergence: proto.Divergence{IsUncertain: r.settings.Driver.Checksums != compare.NoChecksums}}
	default:
		return proto.Learned{Divergence: *last}
	}
}

// resumeDivergence returns an error if the record of a new core forbids the start. The replica keeps
// the record, because the rest of the start may find damage.
func (r *Replica) resumeDivergence(c *core.Core) error {
	err := c.ResumeDivergence(r.settings.Driver.Version, r.settings.Driver.StopOnDivergence)
	r.keepDivergence(c)
	return err
}

// keepDivergence copies the record of a core for the next disk.
func (r *Replica) keepDivergence(c *core.Core) {
	v := c.Divergence()
	r.divergence = &v
}

// keepsState reports whether the state machine outlives a damaged disk.
func (r *Replica) keepsState() bool { return r.survived > 0 || r.machine.isDurable() }
