package driver_test

import (
	"context"
	"io"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
)

// The rig starts drivers and applies entries with the code of package replica, which imports driver.
// Only an external test file may import it.
func init() {
	driver.RigStartDriver = func(ctx context.Context, c *core.Core, snapshots *store.Snapshots, settings driver.Settings) (*driver.Driver, error) {
		d, _, err := replica.StartDriver(ctx, c, snapshots, replica.MachineFuncs{}, settings)
		return d, err
	}
	driver.RigRunTask = func(m driver.RigMachine, sessions *session.Table, storage store.Storage, task *driver.ApplyTask) ([]core.Event, error) {
		machine := replica.NewMachineFuncs(m.Apply, m.Snapshot, m.Restore)
		machine.CheckBackup = func(context.Context, io.Reader) (proto.Index, error) { return 0, nil }
		return replica.ApplyAlone(machine, sessions, storage, task)
	}
}
