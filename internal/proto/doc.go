// Package raft, which is imported as proto, holds the values that all layers share, and their bytes on
// the wire and on disk: ids, log entries, messages, configurations and errors. It decides nothing.
//
// The public package has an alias for each of these types that users see, and documents it. Such a type
// must gain no exported field or method, so helpers are functions. The two packages have the same name
// so that %T prints these types as users write them, for example raft.Heartbeat.
//
//   - Log: entry.go, entries.go, history.go.
//   - Messages: messages.go, encoded by codec.go, checksum.go and adapters.go. The payloads of forwarded calls
//     are in forward.go, join.go and sessions.go.
//   - Members: configuration.go, intent.go.
//   - Records on disk: hard_state.go, learned.go, snapshot.go, backup.go, ticket.go.
//   - Errors: errors.go, and their codes on the wire in error_codes.go.
package raft
