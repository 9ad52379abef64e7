package admin

import (
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// The series about witnesses and retained entries. A cluster that uses neither has none of them.

func (e *exposition) witness(s raft.Status) {
	witness := health.Witness(s)
	e.gauge("raft_witness", "1 for the member that is a witness, absent without one.").addIf(witness != "", 1, label("member", witness))
	e.witnessBytes(health.IsWitness(s), s.WitnessBytes)
	e.oneCopy(witness != "", s.OneCopySince)
}

func (e *exposition) witnessBytes(isWitness bool, bytes uint64) {
	e.gauge("raft_witness_bytes", "On a witness, bytes in use of WitnessBytes.").addIf(isWitness, bytes)
}

func (e *exposition) oneCopy(hasWitness bool, since time.Time) {
	var seconds float64
	if !since.IsZero() {
		seconds = max(0, time.Since(since).Seconds())
	}
	e.gauge("raft_one_copy_seconds", "Time for which only one data member has voted and kept up, absent without a witness.").addIf(hasWitness, seconds)
}

func (e *exposition) retention(s raft.Status) {
	e.gauge("raft_retained_index", "The first entry that RetainLog has asked the node to keep, absent if none.").addIf(s.RetainedFrom > 0, s.RetainedFrom)
	e.retentionLost(s.RetainedFrom > 0, s.RetentionLost)
}

func (e *exposition) retentionLost(retains, isLost bool) {
	e.gauge("raft_retention_lost", "Whether the node has dropped entries that RetainLog asked for, absent without such a request.").addIf(retains, isLost)
}

// hostCopies includes the series of a node on which the alerts depend.
func (e *exposition) hostCopies(c health.Copies) {
	hasWitness, retains := c.WithWitness > 0, c.Retaining > 0
	e.gauge("raft_host_witnesses", "Replicas that are witnesses, absent if no group has one.").addIf(hasWitness, c.Witnesses)
	e.witnessBytes(c.Witnesses > 0, c.WitnessBytes)
	e.gauge("raft_host_one_copy_groups", "Groups in which only one data member votes and keeps up, absent if no group has a witness.").addIf(hasWitness, c.OneCopy)
	e.oneCopy(hasWitness, c.OneCopySince)
	e.gauge("raft_host_retentions", "Replicas that RetainLog has asked to keep entries, absent if there is none.")
	e.addIf(retains, c.Retaining-c.RetentionLost, label("state", "kept"))
	e.addIf(retains, c.RetentionLost, label("state", "lost"))
	e.retentionLost(retains, c.RetentionLost > 0)
}
