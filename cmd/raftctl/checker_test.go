package main

import (
	"context"
	"io"

	"github.com/raft/raft"
)

func (constantMachine) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }
