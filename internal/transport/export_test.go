package transport

import (
	"github.com/raft/raft/internal/transport/rpc"
)

// The tests use TCP through package raft, so they are in another package.

const (
	KindVote           = kindVote
	KindHeartbeat      = kindHeartbeat
	KindAppend         = kindAppend
	KindSnapshot       = kindSnapshot
	KindTimeoutNow     = kindTimeoutNow
	KindForward        = kindForward
	KindStreamedAppend = kindStreamedAppend

	MaxStreamed = maxStreamed
)

var TCPErrors = tcpErrors

func NewTCPHandler(h Handler) rpc.Handler { return &tcpHandler{Handler: h} }
