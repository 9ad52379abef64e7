package procedure

import proto "github.com/raft/raft/internal/proto"

// What only the stored data of earlier releases needs.

// returningRole returns the role of a member that returns from a repair. A log of version 0.2.0 lacks the intent, so
// only the ticket may say that the member was a voter. A member that was added again since has the role of that addition.
func returningRole(j *proto.JoinCall, s proto.Slot, mayBeRemoved bool) proto.MemberRole {
	if mayBeRemoved && s.Added > j.Generation {
		return s.Intended().Role
	}
	return min(j.Member.Role, s.Intended().Role)
}
