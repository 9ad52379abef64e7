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

// InspectSurvivor checks and describes the data directory of a stopped node. It changes nothing, so the medium may be
// read-only. Errors are those of [RecoverCluster].
//
// For a replica of a stopped [Host], pass <DataDir>/groups/<number>, although no file has that path. [VerifyDataDir],
// [InspectLog], [RecoverCluster] and [SalvageBackup] accept it too. The error matches [ErrNoData] if the host lacks the
// group.
func InspectSurvivor(dataDir string) (Survivor, error) {
	s, err := recovery.InspectDataDir(dataDir)
	return publicSurvivor(s), err
}

// VerifyDataDir is [InspectSurvivor], and also reads every entry and every snapshot. The error wraps a [*CorruptError]
// for each damaged file.
func VerifyDataDir(dataDir string) (Survivor, error) {
	s, err := recovery.VerifyDir(dataDir)
	return publicSurvivor(s), err
}

// RecoverCluster makes a stopped node the only member of its cluster, after a majority of the voters is lost for good.
// It returns the directory's description from before. Start the node with the same Config, and add other nodes with
// empty directories. member must have the node's ID. Its Address, Priority and Metadata, if set, replace those in the
// log.
//
// Acknowledged commands that are not in this log are lost, and all entries in it count as committed. So inspect all
// survivors, and recover only the one with the most up-to-date log, see [Survivor]. Its state becomes the cluster's
// even if it has diverged. If a data member and the witness are a majority, start both instead, which loses nothing.
// For the groups of a host, prefer [RecoverHost]: otherwise the other hosts must call [Host.Delete].
//
// The cluster gets a new fingerprint, so old members that return are refused with [ErrWrongCluster]. Its indexes jump
// by 2^40, and readers of [Node.Commands] get [ErrCompacted]: see [InspectLog]. Only the sessions in the log continue.
// The first start takes a snapshot, and fails if it cannot.
//
// After a crash the directory is either as before or recovered. The disk needs space for a copy of the newest snapshot.
// Keep a copy of the old directory, and never start a node on it. If Survivor.String reports missing snapshots, bring
// them back first, unless the state machine is a [DurableStateMachine]. After these errors no file was changed:
//
//   - [ErrDataDirInUse], [ErrNoData], [ErrWitness]: the node is running, has never run, or is a witness.
//   - [*CorruptError]: if every survivor is damaged, see [SalvageBackup].
//   - [ErrInvalidChange]: member is invalid or another node, the node is no member or is being repaired, or the log
//     ends beyond entry 3*2^46.
func RecoverCluster(dataDir string, member Member) (Survivor, error) {
	s, err := recovery.RecoverDataDir(dataDir, proto.Member(member), engine.RandomOdd)
	return publicSurvivor(s), err
}

// SalvageBackup writes a backup from the newest undamaged snapshot of a stopped node, even if its log is damaged, and
// returns the last entry that it covers. All later commands are lost, so prefer [RecoverCluster]. It changes no data.
// The error matches [ErrNoData] if there is no snapshot, [ErrCorrupt] if all are damaged, [ErrWitness], [ErrDiverged]
// or [ErrDataDirInUse].
func SalvageBackup(dataDir string, w io.Writer) (last EntryID, err error) {
	return recovery.Salvage(dataDir, w, false)
}

// AdoptDataDir moves the data of a stopped node into the directory of a stopped [Host] with the same ID, as its replica
// of a group. hostDir is created if needed. HostConfig.Open gets isNew false, and must set Config.Witness for a
// witness. Data that the state machine stores itself is not moved.
//
// A cluster that becomes group 0 can convert one member at a time while it serves, but a member must not change both
// Address and Cluster. For any other group, stop and adopt all members, and name new addresses in the Peers of the
// hosts. A different Cluster then gives the group a new fingerprint.
//
// No node starts on nodeDir again. Keep it as long as something might start the old node, which would take an empty
// directory for a first start. After an error or a crash, repeat the call, or abandon the adoption with [Host.Delete].
// The error matches
//   - [ErrDataDirInUse] if either is running, and [ErrNoData] if no node has run on nodeDir;
//   - [fs.ErrExist] if the host has the group, or hostDir belongs to a plain node;
//   - [ErrInvalidChange] if the IDs differ, hostDir is the path of a group, or the data has moved elsewhere;
//   - [ErrOtherDisk] if the host has deleted a replica of the group, and nodeDir is an older copy of it or has never
//     had a leader;
//   - [ErrChangeInProgress] if the node must finish a repair first;
//   - [ErrCorrupt] if either directory is damaged, and [ErrDiskFull] if the copy does not fit.
func AdoptDataDir(hostDir, nodeDir string, group GroupID) error {
	return recovery.AdoptDataDir(hostDir, nodeDir, group, engine.RandomOdd)
}
