package testhosts

import (
	"context"
	"io"

	"github.com/raft/raft"
)

func (stateless) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }
