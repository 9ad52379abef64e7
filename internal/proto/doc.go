// Package raft, which is imported as proto, holds the values that all layers share, and their bytes on
// the wire and on disk: ids, log entries, messages, configurations and errors. It decides nothing.
//
// The public package mirrors the structs that applications use, such as Member and Status, and documents them. It has
// aliases for the scalars, the errors, and the types of transports and storages. An aliased type must gain no exported
// field or method, so helpers are functions. The two packages have the same name so that %T prints these types as users
// write them, for example raft.Heartbeat.
//
//   - Log: ids.go, entry.go, entries.go, term_starts.go, history.go, gap.go, restore.go.
//   - Messages: messages.go, checked by peer_request.go, and encoded by codec.go, checksum.go and marshalers.go.
//   - Forwarded calls: forward.go, and their payloads in member_call.go, join.go, sessions.go, session_names.go and divergence.go.
//   - Members: member.go, duties.go, configuration.go, intent.go, slot.go, witness.go.
//   - Records on disk: storage.go, hard_state.go, learned.go, retention.go, directory_copy.go, snapshot.go, checkpoint.go, backup.go,
//     repair_ticket.go, cluster_record.go. The space for them: disk_space.go. What earlier releases wrote: old_data.go.
//   - What callers pass and get: read_options.go, result.go, status.go, role.go, readiness.go.
//   - Errors: errors.go, error_causes.go, advice.go, and their codes on the wire in error_codes.go.
//   - Shared by all: limits.go, sorted_keys.go.
//
// # Stored records
//
// Each is one flat MessagePack array, encoded like a message. Empty fields at its end may be missing.
// docs/internals/formats.md has the other records. A [HardState] is
//
//	[ID, Term, VotedFor, Incarnation, Fingerprint, Contacts, index and data of the last configuration,
//	 earlier configurations, Joined, Removed, VotedDisk, unused flag, Learned]
//
// and the bytes of [Learned] in it are
//
//	[KnownMembers, unused list, LastUse (Cluster, Address),
//	 FormerCluster (Cluster, Address, Fingerprint, Term, Last),
//	 Divergence (At, Version, IsUncertain, AgreedAt, VoidUpTo), AcceptedAt, AskedBy, IsAlone, KeepsSessions,
//	 askedBefore, Consent (Fingerprint, Members, Attempt), IsBound, FirstName, DismissedAt, Inviter, InviterAddress,
//	 Retention (From, Lost, KnownUpTo, Repeats), HasSyncedCommands, SplitAt, RecoveredFrom, Quiet,
//	 Retention.Idle (index and term of After, Last), Retention.IsInherited]
//
// The [SnapshotMetadata] in a file is
//
//	[index and data of the configuration, sessions, details of refusals, index and term of IdleAfter, RetainedFrom]
//
// The file named cluster holds a [ClusterRecord], followed by a CRC-32C:
//
//	[Fingerprint, Founding, Divergence (as above), LastUse (as above)]
package raft
