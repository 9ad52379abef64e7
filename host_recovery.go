package raft

import (
	"context"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/recovery"
)

// HostSurvivor describes the directory of a host that is not running. As JSON it can be taken to another machine.
type HostSurvivor struct {
	Host     NodeID            `json:"host"`
	Replicas []ReplicaSurvivor `json:"replicas"` // sorted by group
}

// ReplicaSurvivor is one replica in a [HostSurvivor].
type ReplicaSurvivor struct {
	Group GroupID `json:"group"`
	Survivor
	Cluster string `json:"cluster"` // the fingerprint, in hexadecimal

	// Problem says why the replica can neither vote nor be recovered. Survivor may then be incomplete.
	Problem string `json:"problem,omitempty"`
	Damaged bool   `json:"damaged,omitempty"` // the problem is damage

	// The rest is for PlanRecovery.
	Incarnation     uint64 `json:"incarnation,string"`
	Configuration   []byte `json:"configuration"`
	IsJustRecovered bool   `json:"is_just_recovered,omitempty"` // it has not run since a recovery
}

// UnmarshalJSON refuses a description from version 0.4.0, which lacks Diverged, with [ErrInvalidChange].
func (r *ReplicaSurvivor) UnmarshalJSON(data []byte) error {
	read := r.internal()
	err := read.UnmarshalJSON(data)
	*r = publicReplicaSurvivor(read)
	return err
}

// InspectHost is [InspectSurvivor] for all replicas of a host. Damage to one replica is no error, and shows in its
// Problem.
func InspectHost(ctx context.Context, hostDir string) (HostSurvivor, error) {
	s, err := recovery.InspectHost(ctx, hostDir, nil)
	return publicHostSurvivor(s), err
}

// VerifyHost is [InspectHost] with the full check of [VerifyDataDir].
func VerifyHost(ctx context.Context, hostDir string) (HostSurvivor, error) {
	s, err := recovery.InspectHost(ctx, hostDir, nil, recovery.Thorough...)
	return publicHostSurvivor(s), err
}

// RecoveryPlan says what [RecoverHost] does.
type RecoveryPlan struct {
	Lost   []NodeID        `json:"lost"`   // the members that are not among the survivors, and count as lost for good
	Groups []GroupRecovery `json:"groups"` // those with a surviving replica, sorted
}

// GroupRecovery is the plan for one group. A group with neither HasMajority nor a Survivor cannot be recovered, and
// Warning says why.
type GroupRecovery struct {
	Group       GroupID  `json:"group"`
	HasMajority bool     `json:"has_majority,omitempty"` // the survivors can elect a leader, so the members stay
	Survivor    NodeID   `json:"survivor,omitempty"`     // becomes the only member; it has the newest log among those with a sound state
	Discards    []NodeID `json:"discards,omitempty"`     // the hosts that delete their replicas, because Survivor has all their entries
	Warning     string   `json:"warning,omitempty"`

	// LacksSnapshot says that Survivor has neither the first entries nor a snapshot of them. That is normal only for a
	// DurableStateMachine. Otherwise bring the snapshots back first.
	LacksSnapshot bool `json:"lacks_snapshot,omitempty"`
}

// PlanRecovery says how the groups of these hosts get a majority again if all other hosts are lost for good. It changes
// nothing. The error matches [ErrInvalidChange] if a host is given twice, or a description is invalid.
func PlanRecovery(survivors ...HostSurvivor) (RecoveryPlan, error) {
	plan, err := recovery.Plan(convertAll(survivors, HostSurvivor.internal))
	return publicPlan(plan), err
}

// RecoverHost carries out the part of [PlanRecovery] that concerns the host in hostDir. Like [RecoverCluster], it can
// lose acknowledged commands. Stop and inspect all remaining hosts. Then call RecoverHost for each directory, with the
// descriptions of all, and start the hosts once all calls have succeeded. After an error or a crash, repeat the call.
//
// The error matches [ErrInvalidChange], and nothing has changed, if the host is not among the survivors or differs from
// its description. Further errors are those of RecoverCluster.
func RecoverHost(ctx context.Context, hostDir string, survivors ...HostSurvivor) error {
	return recovery.HostRecovery{Survivors: convertAll(survivors, HostSurvivor.internal), Draw: engine.RandomOdd}.In(ctx, hostDir)
}
