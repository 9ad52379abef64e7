package health

import (
	"time"

	"github.com/raft/raft"
)

// Copies sums up what the replicas of a host report about witnesses and retained entries.
type Copies struct {
	WithWitness  int    `json:"with_witness,omitempty"` // groups that have one, on any host
	Witnesses    int    `json:"witnesses,omitempty"`    // replicas that are one
	WitnessBytes uint64 `json:"witness_bytes,omitempty"`

	OneCopy      int       `json:"one_copy,omitempty"`
	OneCopySince time.Time `json:"one_copy_since,omitzero"` // the earliest of those groups

	Retaining     int `json:"retaining,omitempty"` // including those that have lost their entries
	RetentionLost int `json:"retention_lost,omitempty"`
}

// CountCopies returns the Copies of a host.
func CountCopies(o raft.HostOverview) (c Copies) {
	for _, g := range o.Groups {
		if g.Witness != "" {
			c.WithWitness++
		}
		if g.Witness != "" && g.Witness == o.Status.ID {
			c.Witnesses++
			c.WitnessBytes += g.WitnessBytes
		}
		if since := g.OneCopySince; !since.IsZero() {
			if c.OneCopy++; c.OneCopy == 1 || since.Before(c.OneCopySince) {
				c.OneCopySince = since
			}
		}
		if g.RetainedFrom > 0 {
			c.Retaining++
		}
		if g.RetentionLost {
			c.RetentionLost++
		}
	}
	return c
}
