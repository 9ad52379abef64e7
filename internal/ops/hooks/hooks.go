// Package hooks lets the tools of this module reach what is no part of the API of package raft, which sets the functions.
package hooks

import (
	proto "github.com/raft/raft/internal/proto"
)

// ExpectRestores tells a *raft.Node or a *raft.Host that operators may restore backups. It warns if a state machine takes none.
var ExpectRestores func(nodeOrHost any)

// The conversions between raft.Status or raft.GroupTransfer and their mirrors.
var (
	InternalStatus func(status any) proto.Status
	PublicStatus   func(proto.Status) any
	PublicTransfer func(proto.GroupTransfer) any
)

// ReplicaOf returns what a Node would give its replica. Its type names packages that this one cannot import:
//
//	func(raft.Config, raft.StateMachine) (s replica.Settings, machine replica.MachineFuncs, segmentBytes int64)
var ReplicaOf any
