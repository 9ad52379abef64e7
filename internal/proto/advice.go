package raft

// DiscardData is how every message advises to give up the data of a member. The member may be a replica on a host,
// whose directory can hold the only copies of other groups. The writer of a message often cannot tell.
const DiscardData = "discard its data (on a host only this group's replica, with Host.Delete or raftctl replica delete)"

// AddAgain is how every message advises to replace a member that has lost its data. It need not be removed first.
const AddAgain = "run it with Join and add it again (raftctl add or EnsureMember)"
