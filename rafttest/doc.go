// Package rafttest tests what a program supplies to package raft: its state machine, transport or storage.
//
// [TestStateMachine] checks the requirements on a state machine, without a cluster. [NewCluster] starts real nodes
// for a test that crashes and partitions them. [Simulate] runs a simulated cluster under random faults, and one
// seed replays each run. [TestTransport] and [TestStorage] are the suites that the library's own transports and
// storages pass.
//
// TestStateMachine, NewCluster and Simulate take a function that opens the state machine in an existing directory,
// which is empty at first. A state machine that is an [io.Closer] is closed before its directory is opened again.
// To simulate a crash, the directory is copied before Close, and the copy is opened. The copy has everything that
// was written, synced or not, and must fit into memory.
//
// These three functions fail the test if a state machine nearly implements an optional interface: a method has the
// right name and the wrong signature, or only one of two methods exists.
//
// Two state machines count as equal if their responses, the texts of their errors and their checksums, if any, are
// equal. The bytes of snapshots are never compared. Without a checksum a difference shows only in replies, so
// include commands that read the state.
package rafttest
