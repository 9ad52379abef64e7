package raft

import "github.com/raft/raft/internal/recovery"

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
	return recovery.AdoptDataDir(hostDir, nodeDir, group, randomOdd)
}
