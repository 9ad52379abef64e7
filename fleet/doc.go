// Package fleet makes a sharded, durable service from two functions. A program supplies Apply and Query, and calls [Start]
// on each of its hosts. The manual is docs/guide/fleet.md.
//
// The data is in tables, each with a fixed number of shards. A shard is a Raft group with three replicas, whose state is in
// Pebble. A request names a table and a key, and works on any host. The fleet places the replicas, gives a new host its
// share, replaces a dead one, and delivers the events that commands emit.
//
// # Guarantees
//
//   - A command sees and changes one shard, atomically. Commands and, by default, queries are linearizable.
//   - A call of [Fleet.Execute] runs its command at most once. So do all calls with the same Request.ID together.
//   - An event reaches Config.Deliver at least once, if its command succeeds.
//   - A replica is deleted only once its table is dropped, or its group has confirmed that it is no member. A shard that
//     has lost its data is reported, and never begins empty.
//
// # Limits
//
// A table has up to 65,536 shards, and a host up to 16,383 replicas. A key has up to 64 KiB, a value 16 MiB, and an event
// 4 MiB. One command may write and emit 64 MiB. Apply may return 4 MiB, and Query 16 MiB. Config.Host.MaxCommandBytes
// bounds Request.Data, by default to 1 MiB. Beyond a limit the call fails with [raft.ErrTooLarge], and has no effect.
package fleet
