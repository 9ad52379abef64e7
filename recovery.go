package raft

import (
	"io"

	"github.com/raft/raft/internal/engine"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
)

// Recovery from the permanent loss of a majority: a survivor, which must not be running, becomes
// the only member of its own cluster.

// Survivor describes the data directory of a node that is not running.
type Survivor struct {
	ID          NodeID   `json:"id"`
	Fingerprint [16]byte `json:"-"`    // of its cluster
	Term        Term     `json:"term"` // the latest that it has seen

	// LastIndex and LastTerm identify the last entry. The most up-to-date log has the highest LastTerm, and then the
	// highest LastIndex.
	LastIndex Index `json:"last_index"`
	LastTerm  Term  `json:"last_term"`

	CommitIndex        Index    `json:"commit_index"` // later entries may also have been acknowledged
	FirstIndex         Index    `json:"first_index"`
	SnapshotIndex      Index    `json:"snapshot_index"`             // of the newest snapshot, or 0
	CheckpointIndex    Index    `json:"checkpoint_index,omitempty"` // of the intact checkpoint of a DurableStateMachine, or 0
	ConfigurationIndex Index    `json:"configuration_index"`        // the last configuration in the log
	Members            []Member `json:"members"`                    // in that configuration

	// Departing is the node itself, if Members lacks it and its removal is not known to be committed. It can be recovered.
	Departing *Member `json:"departing,omitempty"`

	// OlderCopy says that its host has found the directory to be an older copy, which may lack acknowledged entries.
	OlderCopy bool `json:"older_copy,omitempty"`

	// Witness says that it has no state and cannot be recovered. If its log is the most up-to-date, the other
	// survivors may lack acknowledged entries.
	Witness bool `json:"witness,omitempty"`

	Diverged     bool  `json:"diverged"`                // see CauseDiverged; a recovery makes its state the cluster's
	Split        bool  `json:"split,omitempty"`         // as in Comparison
	RetainedFrom Index `json:"retained_from,omitempty"` // see Node.RetainLog
}

// String returns what an operator needs to know before a recovery.
func (s Survivor) String() string { return s.internal().String() }

// InspectSurvivor reads and checks the data directory of a node that is not running. It changes
// nothing, so the directory may be on a read-only medium. Compare all survivors before you recover
// one. Errors are those of [RecoverCluster].
//
// For a replica on a stopped [Host], pass <the host's DataDir>/groups/<number> as dataDir, although no file has
// that path. [VerifyDataDir], [InspectLog], [RecoverCluster] and [SalvageBackup] accept such a path too. The error
// matches [ErrNoData] if the host has no replica of the group.
func InspectSurvivor(dataDir string) (Survivor, error) {
	s, err := recovery.InspectDataDir(dataDir)
	return publicSurvivor(s), err
}

// VerifyDataDir is [InspectSurvivor] with a full check: it reads every entry and every snapshot, even those that a
// node does not need to start. If there is damage, the error wraps a [*CorruptError] for each damaged file.
func VerifyDataDir(dataDir string) (Survivor, error) {
	s, err := recovery.VerifyDir(dataDir)
	return publicSurvivor(s), err
}

// RecoverCluster makes a node the only member of its cluster, permanently. Use it when a majority of the voters is
// lost for good, so that nothing can be committed any more. The node must not be running. RecoverCluster changes
// the node's data directory, and returns a description of the directory before the change. When the node is
// started again with the same Config, it leads, with everything that its log holds. Add other nodes with
// [Node.AddVoter], from empty directories and with Config.Join. They may have the ids of lost members.
//
// This is the only call that can lose acknowledged commands: what is not in this log is lost. Entries after the
// commit index are kept, because they may have been acknowledged, and count as committed from then on. So recover
// only one survivor, the one with the most up-to-date log (see [Survivor]), and only when the others are really
// lost.
//
// A majority that comes back would continue without this node, with another history. To keep the two histories
// apart, the recovered cluster gets a new fingerprint. Its nodes and the nodes of the old cluster refuse each
// other with [ErrWrongCluster], and so do two survivors that were both recovered. Sessions that the log holds
// continue, and other sessions get [ErrSessionExpired].
//
// The indexes jump by 2^40, so that no new command gets the index of a lost one. For that the first start applies the whole
// log, and replaces it by a snapshot. A [DurableStateMachine] only syncs, unless its Sync lags. If that fails, so does the
// start, and the next one tries again. Readers of [Node.Commands] get [ErrCompacted]. The entries that [Node.RetainLog] has kept
// for them are copied into a file, which [InspectLog] reads.
//
// member identifies the survivor, as a check that the directory is the right one. If its Address, Metadata or
// Priority is zero, the value in the log is kept. No other members can be given, because the cluster must not wait
// for a lost member, and a new member must catch up before it counts.
//
// The change takes effect with a single write, after all other writes. So after a crash or a disk error the
// directory is either as before or recovered. The log gets a configuration as its last entry, in a random term
// that is higher than any the node has seen. Snapshots are copied, so the disk needs space for a second copy of
// the newest one. Keep a copy of the old directory, and never start a node on that copy.
//
// Special cases:
//
//   - On a host, RecoverCluster recovers only the group that dataDir names, see [InspectSurvivor]. The other
//     hosts must discard their replicas of that group, with [Host.Delete]. [RecoverHost] does both, for all groups.
//   - A witness is removed like any other member, and entries that only it has are lost. A data member and the
//     witness of a cluster of three are a majority, so start both instead. That loses nothing.
//   - A sole voter can be recovered too, for example to give it a new address. It loses no entry, but its learners
//     are removed.
//   - The survivor's state becomes the cluster's, even if a comparison has found that it differs from the
//     majority's. Survivor.String reports such a divergence.
//   - The log may start after entries that no snapshot covers. That is normal for a [DurableStateMachine]. For any
//     other state machine it means that the snapshots are lost, which Survivor.String reports. The node starts
//     only once they are back. If a durable state machine is
//     recovered without its checkpoint and its snapshots, all sessions end. The node then refuses to start while the
//     state machine lacks a command of a session, because only the sessions tell whether that was executed.
//
// After these errors no file was changed:
//
//   - [ErrDataDirInUse]: a node is running on the directory.
//   - [ErrNoData]: no node has ever run on the directory.
//   - [ErrWitness]: the directory is that of a witness.
//   - [*CorruptError]: the directory is damaged. If every survivor is damaged, see [SalvageBackup].
//   - [ErrInvalidChange]: member is not the node of this directory, has a role other than [Voter] or zero, or has
//     an invalid field. Or the node was never added, knows that its removal is committed, or has not got its log
//     back after a repair. Or the log ends beyond entry 3*2^46.
func RecoverCluster(dataDir string, member Member) (Survivor, error) {
	s, err := recovery.RecoverDataDir(dataDir, proto.Member(member), engine.RandomOdd)
	return publicSurvivor(s), err
}

// SalvageBackup writes a backup with the newest undamaged snapshot in the directory of a node that is not
// running. It does not need the log, so it works when the log of the last survivor is damaged or lost.
// It returns the last entry that the backup covers. All later commands are missing, acknowledged ones
// too, so prefer [RecoverCluster] on an undamaged survivor.
//
// It changes no data. The error matches [ErrNoData] if there is no snapshot, [ErrCorrupt] if all are
// damaged, [ErrWitness] for the directory of a witness, [ErrDiverged] for that of a diverged member, and [ErrDataDirInUse]
// if a node is running on the directory.
func SalvageBackup(dataDir string, w io.Writer) (last EntryID, err error) {
	return recovery.Salvage(dataDir, w, false)
}

// AdoptDataDir moves the data of a node into the directory of a [Host], where it becomes the host's replica of a
// group. Neither the node nor the host may be running. hostDir is created if needed, and must belong to a host
// with the node's ID. The replica keeps the node's incarnation, votes, log and snapshots. It starts with the host,
// and HostConfig.Open gets isNew false. Data that the state machine stores itself is not moved. A witness stays
// one, so Open must set Config.Witness for its group.
//
// Group 0 may have members that are plain nodes, so a cluster that becomes group 0 can convert one member at a
// time while it serves. For any other group, stop all members and adopt each under the same number. If their
// addresses change, name the new addresses in the Peers of the hosts.
//
// An adopted replica may be treated as a copy of the member, like any node: see Config.Cluster. A replica of group
// 0 leaves its cluster if the host differs from the node in both Address and Cluster. In any other group a
// different Cluster is enough, and the adopted members then get a new fingerprint together.
//
// The data is copied first, so the host's disk needs space for it. Then nodeDir is marked as moved, and its log is
// deleted. No version of this library starts on nodeDir again, not even with Config.Repair. Keep nodeDir as long
// as something might start the old node, which would mistake an empty directory for a first start.
//
// After an error or a crash, repeat the call. It also succeeds if the adoption was already complete. At no moment
// can both the node and the replica start. A host that starts during an unfinished adoption counts the group as
// stopped, and [Host.Create] fails with [ErrChangeInProgress]. To abandon the adoption, discard the unfinished
// copy with [Host.Delete].
//
// The error matches
//   - [ErrDataDirInUse] if the node or the host is running, and [ErrNoData] if no node has run on nodeDir;
//   - [fs.ErrExist] if the host has a replica of the group, or hostDir is the directory of a plain node;
//   - [ErrInvalidChange] if the IDs differ, hostDir is the path of a group, or the data has moved to another host
//     or group;
//   - [ErrOtherDisk] if nodeDir is an older copy of a replica that the host has adopted and deleted, or if the
//     host has deleted a replica of the group and the node is an initial member that has never had a leader;
//   - [ErrChangeInProgress] if the node is in the middle of a repair, which it must finish first;
//   - [ErrCorrupt] if either directory is damaged, and [ErrDiskFull] if the copy does not fit.
func AdoptDataDir(hostDir, nodeDir string, group GroupID) error {
	return recovery.AdoptDataDir(hostDir, nodeDir, group, engine.RandomOdd)
}
