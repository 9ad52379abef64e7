// Package raft, which is imported as proto, holds the values that all layers share, and their bytes on
// the wire and on disk: ids, log entries, messages, configurations and errors. It decides nothing.
//
// The public package has an alias for each of these types that users see, and documents it. Such a type
// must gain no exported field or method, so helpers are functions. The two packages have the same name
// so that %T prints these types as users write them, for example raft.Heartbeat.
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
package raft
