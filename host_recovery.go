package raft

import (
	"context"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/recovery"
)

// HostSurvivor describes the directory of a host that is not running. As JSON it can be taken to another machine.
//
// Its fields are:
//
//	Host     NodeID
//	Replicas []ReplicaSurvivor // sorted by group
type HostSurvivor = recovery.HostSurvivor

// ReplicaSurvivor is one replica in a [HostSurvivor].
//
// Its fields are:
//
//	Group GroupID
//	Survivor
//	Cluster string // the fingerprint, in hexadecimal digits
//
//	// Problem says why the replica can neither vote nor be recovered. Survivor may then be incomplete.
//	Problem string
//	Damaged bool // that is the reason
//
//	// The rest is for PlanRecovery.
//	Incarnation     uint64
//	Configuration   []byte
//	IsJustRecovered bool // it has not run since a recovery
//
// Its methods are:
//
//	UnmarshalJSON(data []byte) error // refuses a description of version 0.4.0, which is silent on Diverged
type ReplicaSurvivor = recovery.ReplicaSurvivor

// InspectHost is [InspectSurvivor] for all replicas of a host. Damage that is confined to one of them is no error, and shows
// in its Problem.
func InspectHost(ctx context.Context, hostDir string) (HostSurvivor, error) {
	return recovery.InspectHost(ctx, hostDir, nil)
}

// VerifyHost is [InspectHost] with the full check of [VerifyDataDir].
func VerifyHost(ctx context.Context, hostDir string) (HostSurvivor, error) {
	return recovery.InspectHost(ctx, hostDir, nil, recovery.Thorough...)
}

// RecoveryPlan says what [RecoverHost] does.
//
// Its fields are:
//
//	Lost   []NodeID        // the members that are not among the survivors, and so count as lost for good
//	Groups []GroupRecovery // those with a replica among the survivors, sorted
type RecoveryPlan = recovery.RecoveryPlan

// GroupRecovery is the part of a [RecoveryPlan] that concerns one group. A group with neither HasMajority nor a Survivor
// cannot be recovered, and Warning says why.
//
// Its fields are:
//
//	Group       GroupID
//	HasMajority bool     // the survivors can elect a leader, so its members stay as they are
//	Survivor    NodeID   // the host with the newest log among those with a sound state, which becomes its only member
//	Discards    []NodeID // the hosts that delete their replicas, because the survivor has all that those have
//	Warning     string   // the words may change between releases
//
//	// LacksSnapshot says that the survivor has neither the first entries nor a snapshot of them. That is normal only for a
//	// DurableStateMachine. Otherwise bring the snapshots back first.
//	LacksSnapshot bool
type GroupRecovery = recovery.GroupRecovery

// PlanRecovery says how the groups of these hosts get a majority again, if all other hosts are lost for good. It changes nothing.
// The order of the survivors does not matter. The error matches [ErrInvalidChange] if a host is given twice, or a description
// is invalid.
func PlanRecovery(survivors ...HostSurvivor) (RecoveryPlan, error) { return recovery.Plan(survivors) }

// RecoverHost does the part of the plan of [PlanRecovery] that concerns the host in hostDir. It recovers the groups for which
// that host is the survivor, as [RecoverCluster] does, and can lose acknowledged commands in the same way.
//
// Stop all remaining hosts, and inspect each. Then call RecoverHost for each directory, on whichever machine has it, with the
// descriptions of all of them. Start the hosts once all calls have succeeded. After an error or a crash, repeat the call.
//
// The error matches [ErrInvalidChange] if the host is not among the survivors, or a replica that is to be changed differs from
// its description. No file was changed then. Further errors are those of RecoverCluster.
func RecoverHost(ctx context.Context, hostDir string, survivors ...HostSurvivor) error {
	return recovery.HostRecovery{Survivors: survivors, Draw: engine.RandomOdd}.In(ctx, hostDir)
}
