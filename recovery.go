package raft

import (
	"io"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/recovery"
)

// Recovery from the permanent loss of a majority: a survivor, which must not be running, becomes
// the only member of its own cluster.

// Survivor describes the data directory of a node that is not running.
//
// Its fields are:
//
//	ID          NodeID
//	Fingerprint [16]byte // of its cluster
//	Term        Term     // the latest that it has seen
//
//	// LastIndex is the end of the log. Later entries of the other members are lost with them. Of
//	// two survivors, the one with the later LastTerm has more, and with equal terms the one with
//	// the higher LastIndex.
//	LastIndex Index
//	LastTerm  Term
//
//	// CommitIndex is the last entry known to be committed. Later ones may also be committed and
//	// acknowledged, which a survivor cannot tell.
//	CommitIndex Index
//
//	FirstIndex         Index    // where the log starts
//	SnapshotIndex      Index    // the last entry that the newest snapshot covers; 0 if there is none
//	ConfigurationIndex Index    // the last configuration in the log
//	Members            []Member // the members in that configuration
//
//	// Departing is the node itself if Members lack it, and its removal is not known to be
//	// committed. Such a node can be recovered. Otherwise it is nil.
//	Departing *Member
//
//	// OlderCopy says that the host of a replica has found its directory to be an older copy. The log
//	// may lack entries that the replica has acknowledged.
//	OlderCopy bool
type Survivor = recovery.Survivor

// InspectSurvivor reads and checks the data directory of a node that is not running. It changes
// nothing, so the directory may be on a read-only medium. Compare all survivors before you recover
// one. Errors are those of [RecoverCluster].
//
// For a replica on a [Host] that is not running, dataDir is <the host's DataDir>/groups/<number>. No file has that
// path. [VerifyDataDir], [InspectLog], [RecoverCluster] and [SalvageBackup] accept it too. Their errors match
// [ErrNoData] if the host has no replica of the group.
func InspectSurvivor(dataDir string) (Survivor, error) {
	return recovery.InspectDataDir(dataDir)
}

// VerifyDataDir is [InspectSurvivor], and also checks what a node can start without: it reads every entry
// and every snapshot. For damage the error wraps a [*CorruptError] for each damaged file.
func VerifyDataDir(dataDir string) (Survivor, error) {
	return recovery.VerifyDir(dataDir)
}

// RecoverCluster makes a node the only member of its cluster, permanently. Use it when a majority
// of the voters is lost for good, so that nothing can be committed any more. The node must not be
// running. RecoverCluster works in its data directory and returns what was there before. When the
// node is started again with the same Config, it leads, with everything that its log holds. Add
// other nodes with [Node.AddVoter], from empty directories and with Config.Join. They may have the
// ids of lost members.
//
// This is the only call that can lose acknowledged commands: what is not in this log is lost.
// Entries after the commit index are kept, because they may have been acknowledged, and count as
// committed from then on. So recover only one survivor, the one with the longest log (see
// [Survivor]), and only when the others are really lost. A majority that comes back would continue
// without this node, with another history. To keep the two apart, the recovered cluster gets a new
// fingerprint. Its nodes and those from before refuse each other with [ErrWrongCluster], and so do
// two survivors that were both recovered. Sessions that the log holds continue, and others get
// [ErrSessionExpired].
//
// The survivor's state becomes the cluster's, even if a comparison has found that it differs.
// Survivor.String reports that.
//
// On a host it recovers the one group that dataDir names, see [InspectSurvivor]. The other groups stay as they are.
// The other hosts keep their directories, and discard only their replicas of that group, with [Host.Delete].
//
// An only voter can be recovered too, for example to give it a new address. It loses no entry, but its
// learners are removed.
//
// member identifies the survivor, as a check that the directory is the right one. If its Address,
// Metadata or Priority is zero, the value in the log is kept. No other members can be given: the
// cluster must not wait for a lost member, and a new one is brought up to date before it counts.
//
// The change takes effect in one write, after all others. After a crash or a disk error the
// directory is either as before or recovered. The log gets a configuration as its last entry, in a
// random term after all that it has seen. Snapshots are copied, so the disk needs room for the newest
// one again. Keep a copy of the old directory, and never run it.
//
// The log of a [DurableStateMachine] may start after entries that are in no snapshot. For any other
// state machine this means that the snapshots are lost, which Survivor.String reports. Bring them
// back before the recovery, because afterwards they belong to another cluster. If a durable state
// machine is recovered without them, the sessions in them end. Commands of
// those sessions that it had not made durable are then lost.
//
// The error matches [ErrDataDirInUse] if a node is running on the directory, [ErrNoData] if none
// ever did. It is a [*CorruptError] if the directory is damaged. It matches [ErrInvalidChange] if
// member is not the node of this directory, has a role other than [Voter] or zero, has a field that
// no member may have, was never added or knows that its removal is committed, or has not got its log
// back after a repair. After any of these errors no file was changed. If every survivor is damaged, see [SalvageBackup].
func RecoverCluster(dataDir string, member Member) (Survivor, error) {
	return recovery.RecoverDataDir(dataDir, member, engine.RandomOdd)
}

// SalvageBackup writes a backup with the newest undamaged snapshot in the directory of a node that is not
// running. It does not need the log, so it works when the log of the last survivor is damaged or lost.
// It returns the last entry that the backup covers. All later commands are missing, acknowledged ones
// too, so prefer [RecoverCluster] on an undamaged survivor.
//
// It changes no data. The error matches [ErrNoData] if there is no snapshot, [ErrCorrupt] if all are
// damaged, and [ErrDataDirInUse] if a node is running on the directory.
func SalvageBackup(dataDir string, w io.Writer) (last EntryID, err error) {
	return recovery.Salvage(dataDir, w)
}

// AdoptDataDir moves the data of a node into the directory of a [Host], as its replica of a group. Neither may be running.
// hostDir is created if needed, and must belong to a host with the node's ID. The replica keeps the node's incarnation,
// votes, log and snapshots. It starts with the host, and HostConfig.Open sees isNew false. What the state
// machine stores itself is not moved.
//
// Group 0 may have members that are plain nodes, so a cluster that becomes group 0 can convert one member at a time
// while it serves. For any other number, stop all members and adopt each under that number. If their addresses change,
// name the new ones in the Peers of the hosts. To make a backup a group, adopt the directory that [RestoreBackup] has filled.
//
// Copies are detected as for any node. A replica of group 0 leaves its cluster if the host has both another Address and
// another Cluster name than the node. In any other group a new name is enough: the adopted members then get a
// new fingerprint together.
//
// The data is first copied, so the host's disk needs room for it. Then nodeDir gets a notice, and loses its log. No
// version of this library starts on it again, not even with Config.Repair. Keep it for as long as something
// might start the old node, which would take an empty directory for a first start.
//
// After an error or a crash, repeat the call. It also succeeds if the adoption was complete. At no moment can both the
// node and the replica start. A host that starts meanwhile counts the group as stopped, and [Host.Create] fails with
// [ErrChangeInProgress]. If you give the adoption up, [Host.Delete] discards the unfinished copy.
//
// The error matches
//   - [ErrDataDirInUse] if the node or the host is running, and [ErrNoData] if no node has run on nodeDir;
//   - [fs.ErrExist] if the host has a replica of the group, or hostDir is a node's;
//   - [ErrInvalidChange] if the IDs differ, hostDir is the path of a group, or the data has moved to another host or group;
//   - [ErrOtherDisk] if nodeDir is an older copy of a replica that the host has adopted and deleted, or if the host
//     has deleted one and the node is a founder that has never had a leader;
//   - [ErrChangeInProgress] if the node is in the middle of a repair, which it must finish first;
//   - [ErrCorrupt] if either directory is damaged, and [ErrDiskFull] if the copy does not fit.
func AdoptDataDir(hostDir, nodeDir string, group GroupID) error {
	return recovery.AdoptDataDir(hostDir, nodeDir, group, engine.RandomOdd)
}
