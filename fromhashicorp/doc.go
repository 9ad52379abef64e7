// Package fromhashicorp moves a program from github.com/hashicorp/raft to package raft, with its data.
//
// [Adapt] runs an FSM as a state machine. [Import] turns the logs and snapshots of a stopped cluster into a
// backup, from which [raft.RestoreBackup] starts the new cluster. [OpenCopy] opens the files of the usual stores
// for Import.
//
// The guide is docs/guide/from-hashicorp.md in the repository of package raft.
package fromhashicorp
