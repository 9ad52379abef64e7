package raft

import (
	"bytes"

	"github.com/raft/raft/internal/ops/hooks"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
)

// The data types of applications are declared in this package, so that go doc shows their fields. The internal packages
// cannot import them, and declare mirrors. A flat struct converts by Go's conversion, which the compiler checks. A struct that
// contains another mirror converts here, field by field, and TestConversionsKeepEveryField checks it.

// convertAll converts each element. A nil slice stays nil, and an empty one stays empty, because JSON tells them apart.
func convertAll[From, To any](from []From, convert func(From) To) []To {
	if from == nil {
		return nil
	}
	to := make([]To, len(from))
	for i, element := range from {
		to[i] = convert(element)
	}
	return to
}

func publicMember(m proto.Member) Member { return Member(m) }

func (m Member) internal() proto.Member { return proto.Member(m) }

// internalCopy shares no memory with m, because a change of members may outlast its call.
func (m Member) internalCopy() proto.Member {
	m.Metadata = bytes.Clone(m.Metadata)
	return m.internal()
}

func (c MemberChange) internalCopy() proto.MemberChange {
	return proto.MemberChange{Kind: c.Kind, Member: c.Member.internalCopy(), Force: c.Force}
}

func publicJoinRequest(r proto.JoinRequest) JoinRequest {
	return JoinRequest{Member: Member(r.Member), Current: (*Member)(r.Current), NewDisk: r.NewDisk}
}

func publicStatus(s proto.Status) Status {
	return Status{
		ID: s.ID, Role: s.Role, Term: s.Term, Leader: s.Leader, LeaderAddress: s.LeaderAddress,
		CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, LastIndex: s.LastIndex, FirstIndex: s.FirstIndex,
		SnapshotIndex: s.SnapshotIndex, SnapshotBytes: s.SnapshotBytes, DurableIndex: s.DurableIndex,
		LeaderCommitIndex: s.LeaderCommitIndex, Fingerprint: s.Fingerprint, Founding: s.Founding, OtherCluster: s.OtherCluster,
		LeaderSince: s.LeaderSince, LeaderContact: s.LeaderContact, Asleep: s.Asleep, ApplicationVersion: s.ApplicationVersion,
		ConfigurationIndex: s.ConfigurationIndex, Joint: s.Joint, Repairs: s.Repairs, LastRepair: s.LastRepair,
		DiskFreeBytes: s.DiskFreeBytes, DiskBytes: s.DiskBytes, RetainedFrom: s.RetainedFrom, RetentionLost: s.RetentionLost,
		WitnessBytes: s.WitnessBytes, OneCopySince: s.OneCopySince, Refused: s.Refused, Reason: s.Reason, Causes: s.Causes,
		Members: convertAll(s.Members, publicMember), Peers: convertAll(s.Peers, publicPeer),
		Receiving: (*SnapshotTransfer)(s.Receiving), Restoring: (*SnapshotTransfer)(s.Restoring),
		Backup: (*SnapshotTransfer)(s.Backup), Scrub: (*ScrubStatus)(s.Scrub), Comparison: (*Comparison)(s.Comparison),
	}
}

func (s Status) internal() proto.Status {
	return proto.Status{
		ID: s.ID, Role: s.Role, Term: s.Term, Leader: s.Leader, LeaderAddress: s.LeaderAddress,
		CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, LastIndex: s.LastIndex, FirstIndex: s.FirstIndex,
		SnapshotIndex: s.SnapshotIndex, SnapshotBytes: s.SnapshotBytes, DurableIndex: s.DurableIndex,
		LeaderCommitIndex: s.LeaderCommitIndex, Fingerprint: s.Fingerprint, Founding: s.Founding, OtherCluster: s.OtherCluster,
		LeaderSince: s.LeaderSince, LeaderContact: s.LeaderContact, Asleep: s.Asleep, ApplicationVersion: s.ApplicationVersion,
		ConfigurationIndex: s.ConfigurationIndex, Joint: s.Joint, Repairs: s.Repairs, LastRepair: s.LastRepair,
		DiskFreeBytes: s.DiskFreeBytes, DiskBytes: s.DiskBytes, RetainedFrom: s.RetainedFrom, RetentionLost: s.RetentionLost,
		WitnessBytes: s.WitnessBytes, OneCopySince: s.OneCopySince, Refused: s.Refused, Reason: s.Reason, Causes: s.Causes,
		Members: convertAll(s.Members, Member.internal), Peers: convertAll(s.Peers, PeerStatus.internal),
		Receiving: (*proto.SnapshotTransfer)(s.Receiving), Restoring: (*proto.SnapshotTransfer)(s.Restoring),
		Backup: (*proto.SnapshotTransfer)(s.Backup), Scrub: (*proto.ScrubStatus)(s.Scrub), Comparison: (*proto.Comparison)(s.Comparison),
	}
}

func publicPeer(p proto.PeerStatus) PeerStatus {
	return PeerStatus{
		ID: p.ID, Match: p.Match, Next: p.Next, Replicating: p.Replicating, Inflight: p.Inflight, InflightBytes: p.InflightBytes,
		LastContact: p.LastContact, RoundTrip: p.RoundTrip, Trouble: p.Trouble, WaitsFor: p.WaitsFor,
		Snapshot: (*SnapshotTransfer)(p.Snapshot),
	}
}

func (p PeerStatus) internal() proto.PeerStatus {
	return proto.PeerStatus{
		ID: p.ID, Match: p.Match, Next: p.Next, Replicating: p.Replicating, Inflight: p.Inflight, InflightBytes: p.InflightBytes,
		LastContact: p.LastContact, RoundTrip: p.RoundTrip, Trouble: p.Trouble, WaitsFor: p.WaitsFor,
		Snapshot: (*proto.SnapshotTransfer)(p.Snapshot),
	}
}

func publicTransfer(t proto.GroupTransfer) GroupTransfer {
	return GroupTransfer{SnapshotTransfer: SnapshotTransfer(t.SnapshotTransfer), Direction: t.Direction, WaitsFor: t.WaitsFor}
}

func init() {
	hooks.InternalStatus = func(status any) proto.Status { return status.(Status).internal() }
	hooks.PublicStatus = func(s proto.Status) any { return publicStatus(s) }
	hooks.PublicTransfer = func(t proto.GroupTransfer) any { return publicTransfer(t) }
}

func publicBackup(b recovery.GroupBackup) GroupBackup {
	return GroupBackup{Group: b.Group, File: b.File, Info: BackupInfo(b.Info)}
}

func (b GroupBackup) internal() recovery.GroupBackup {
	return recovery.GroupBackup{Group: b.Group, File: b.File, Info: recovery.BackupInfo(b.Info)}
}

func publicSurvivor(s recovery.Survivor) Survivor {
	return Survivor{
		ID: s.ID, Fingerprint: s.Fingerprint, Term: s.Term, LastIndex: s.LastIndex, LastTerm: s.LastTerm, CommitIndex: s.CommitIndex,
		FirstIndex: s.FirstIndex, SnapshotIndex: s.SnapshotIndex, CheckpointIndex: s.CheckpointIndex, ConfigurationIndex: s.ConfigurationIndex,
		OlderCopy: s.OlderCopy, Witness: s.Witness, Diverged: s.Diverged, Split: s.Split, RetainedFrom: s.RetainedFrom,
		Members: convertAll(s.Members, publicMember), Departing: (*Member)(s.Departing),
	}
}

func (s Survivor) internal() recovery.Survivor {
	return recovery.Survivor{
		ID: s.ID, Fingerprint: s.Fingerprint, Term: s.Term, LastIndex: s.LastIndex, LastTerm: s.LastTerm, CommitIndex: s.CommitIndex,
		FirstIndex: s.FirstIndex, SnapshotIndex: s.SnapshotIndex, CheckpointIndex: s.CheckpointIndex, ConfigurationIndex: s.ConfigurationIndex,
		OlderCopy: s.OlderCopy, Witness: s.Witness, Diverged: s.Diverged, Split: s.Split, RetainedFrom: s.RetainedFrom,
		Members: convertAll(s.Members, Member.internal), Departing: (*proto.Member)(s.Departing),
	}
}

func publicReplicaSurvivor(r recovery.ReplicaSurvivor) ReplicaSurvivor {
	return ReplicaSurvivor{
		Group: r.Group, Survivor: publicSurvivor(r.Survivor), Cluster: r.Cluster, Problem: r.Problem, Damaged: r.Damaged,
		Incarnation: r.Incarnation, Configuration: r.Configuration, IsJustRecovered: r.IsJustRecovered,
	}
}

func (r ReplicaSurvivor) internal() recovery.ReplicaSurvivor {
	return recovery.ReplicaSurvivor{
		Group: r.Group, Survivor: r.Survivor.internal(), Cluster: r.Cluster, Problem: r.Problem, Damaged: r.Damaged,
		Incarnation: r.Incarnation, Configuration: r.Configuration, IsJustRecovered: r.IsJustRecovered,
	}
}

func publicHostSurvivor(s recovery.HostSurvivor) HostSurvivor {
	return HostSurvivor{Host: s.Host, Replicas: convertAll(s.Replicas, publicReplicaSurvivor)}
}

func (s HostSurvivor) internal() recovery.HostSurvivor {
	return recovery.HostSurvivor{Host: s.Host, Replicas: convertAll(s.Replicas, ReplicaSurvivor.internal)}
}

func publicPlan(p recovery.RecoveryPlan) RecoveryPlan {
	return RecoveryPlan{Lost: p.Lost, Groups: convertAll(p.Groups, func(g recovery.GroupRecovery) GroupRecovery { return GroupRecovery(g) })}
}
