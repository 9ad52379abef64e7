package raft

import "fmt"

// DiscardData is how every message advises to give up the data of a member. The member may be a replica on a host,
// whose directory can hold the only copies of other groups. The writer of a message often cannot tell.
const DiscardData = "discard its data (on a host only this group's replica, with Host.Delete or raftctl replica delete)"

// AddAgain is how every message advises to replace a member that has lost its data. It need not be removed first. It stays out
// if Admit refuses it, if it has neither Peers nor Repair, if it is no member any more, or if its host has deleted it.
const AddAgain = "run it with Join and, unless it rejoins by itself, add it again (raftctl add or EnsureMember)"

// EndHang is how every message advises on a command that does not return. A hung call keeps Stop from returning too.
const EndHang = "take a goroutine dump, and restart the process. " +
	"If the same command hangs on all members, each start applies it again, so deploy a state machine that returns from it"

// KeepState is how every message advises to keep a durable state whose data directory is missing.
const KeepState = "mount the data directory that belongs to this state. " +
	"If that is lost and no other member has the data, write the state to a backup with WriteBackup, and restore that"

// StateWithoutLog is how a host describes the state of an earlier replica that no group has asked it to give up.
func StateWithoutLog(applied Index) string {
	return fmt.Sprintf("its state machine has applied entry %d of a log that the host lacks: %s. If the state is not needed, delete it and start again", applied, KeepState)
}
