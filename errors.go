package raft

import "errors"

// ErrAlreadyRun is returned by Run when it was called before.
var ErrAlreadyRun = errors.New("raft: Run was called before")
