package hosts_test

import (
	"context"
	"io"

	"github.com/raft/raft"
)

func (*sizedState) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }
