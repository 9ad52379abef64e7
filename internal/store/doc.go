// Package store keeps the log and the snapshots of one member. [DiskStorage] puts entries and the hard
// state into package wal, [HostedStorage] into a log that many groups share, and [MemoryStorage] keeps them in memory.
// [Snapshots] writes, reads and
// receives snapshots through package snapshot. [CheckStorage] tests any other [Storage].
package store
