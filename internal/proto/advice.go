package raft

import "fmt"

// DiscardData is how every message advises to give up the data of a member. The member may be a replica on a host,
// whose directory can hold the only copies of other groups. The writer of a message often cannot tell.
const DiscardData = "discard its data (on a host only this group's replica, with Host.Delete or raftctl replica delete)"

// AddAgain is how every message advises to replace a member that has lost its data. It need not be removed first.
const AddAgain = "run it with Join and add it again (raftctl add or EnsureMember)"

// KeepState is how every message advises to keep a durable state whose data directory is missing.
const KeepState = "mount the data directory that belongs to this state. " +
	"If that is lost and no other member has the data, write the state to a backup with WriteBackup, and restore that"

// StateWithoutLog is how a host describes the state of an earlier replica that no group has asked it to give up.
func StateWithoutLog(applied Index) string {
	return fmt.Sprintf("its state machine has applied entry %d of a log that the host lacks: %s. If the state is not needed, delete it and start again", applied, KeepState)
}
