// Package rafttest tests what a program gives to package raft.
//
// [TestStateMachine] checks the requirements on a state machine, without a cluster. [NewCluster] starts real nodes
// for a test that crashes and partitions them. [Simulate] runs a simulated cluster under random faults, and one
// seed replays each run. [TestTransport] and [TestStorage] are the suites that the library's own transports and
// storages pass.
//
// The first three take a function that opens the state machine in an existing directory, which is
// empty at first. A machine that is an [io.Closer] is closed before its directory is opened again.
// After a crash a copy of the directory is opened, which was made before Close. The copy has all that
// was written, synced or not, and must fit into memory.
//
// These three fail the test if a machine nearly implements an optional interface: a method has the
// name and not the signature, or only one of two methods exists.
//
// Two machines are equal if their responses and the texts of their errors are equal, and their
// checksums if they have any. The bytes of snapshots are never compared. Without a checksum a
// difference shows only in replies, so include commands that read.
package rafttest
