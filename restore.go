package raft

import (
	"io"
)

// RestoreBackup makes dataDir the directory of a new cluster from what [Node.Backup] has written. member is its only
// member, and begins with the state of the backup. It has nothing of the old members: its ID may be any, and the cluster has
// a new fingerprint. Start the node with this directory, the same ID, and Peers that name just itself. It leads at once.
// Then add others, from empty directories and with Config.Join. The sessions in the backup continue. Others get
// [ErrSessionExpired], also those of another restore of the same backup.
//
// r is read up to the end of the backup. It may also be compressed with gzip, or be a file of a node's snapshots. Then
// it is read and checked to its own end.
//
// dataDir must be missing or empty, apart from what a system keeps there, such as lost+found. It stays the same
// directory, so it may be a mount point. After an error it is as before. After a crash no node starts on it, until
// RestoreBackup is called again.
//
// The error matches [ErrCorrupt] if the backup is damaged or cut off. It matches
// [ErrUnsupported] if a later version of this library wrote it or it is packed in another way, [fs.ErrExist] if
// dataDir has files, and [ErrDataDirInUse] during another restore.
func RestoreBackup(r io.Reader, dataDir string, member Member) error {
	return restoreDataDir(r, dataDir, member, drawNumber)
}

// InspectBackup reads and checks a whole backup. It returns the last entry that the backup covers, and the
// size of its state. Its input and its errors are those of [RestoreBackup].
func InspectBackup(r io.Reader) (last EntryID, stateBytes int64, err error) {
	return inspectBackup(r)
}
