package replica

import (
	"fmt"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// resumeWitness has the driver of a witness look at its whole log.
func (r *Replica) resumeWitness(storage store.Storage, d *driver.Driver) error {
	if !r.settings.Witness {
		return nil
	}
	v := d.View()
	if err := scanLog(storage, v.Terms, v.First, v.Last, d.ResumeWitness); err != nil {
		return fmt.Errorf("raft: witness %s cannot read its log: %w", r.ID(), err)
	}
	return nil
}

// otherKindError refuses a storage that Config.Witness does not fit.
func (r *Replica) otherKindError() error {
	fact := "Witness is not set, and its storage is that of a witness"
	if r.settings.Witness {
		fact = "Witness is set, and its storage is that of a data member"
	}
	return fmt.Errorf("%w of node %q: %s: to convert it, remove it, "+proto.DiscardData+", and add it again", proto.ErrConfig, r.ID(), fact)
}
