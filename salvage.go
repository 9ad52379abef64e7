package raft

import (
	"io"
)

// SalvageBackup writes a backup with the newest undamaged snapshot in the directory of a node that is not
// running. It does not read the log, so it works when the log of the last survivor is damaged or lost.
// It returns the last entry that the backup covers. All later commands are missing, acknowledged ones
// too, so prefer [RecoverCluster] on an undamaged survivor.
//
// It changes no data. The error matches [ErrNoData] if there is no snapshot, [ErrCorrupt] if all are
// damaged, and [ErrDataDirInUse] if a node is running on the directory.
func SalvageBackup(dataDir string, w io.Writer) (last EntryID, err error) {
	return salvageBackup(dataDir, w)
}
