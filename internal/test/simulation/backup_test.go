package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/backup"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
)

// Backup does what raft.Node.Backup does, and checks the result.
func (m injector) Backup(i int) {
	n := m.node(i)
	if n.driver == nil {
		return
	}
	n.checkCopy()
	r, applied, restores := n.replica, n.driver.Applied(), n.restores
	job := replica.NewBackupJob(nil)
	check := func() {
		var stream bytes.Buffer
		switch _, err := r.CopyBackup(context.Background(), &stream, job); {
		case errors.Is(err, proto.ErrStopped) && r.HasStopped(),
			errors.Is(err, proto.ErrNotLeader) && r.Probe().IsBetweenDisks(),
			errors.Is(err, errMachine),
			errors.Is(err, store.ErrStateReplaced) && n.restores > restores:
			n.world.Count("backups that were interrupted")
			return
		}
		if err := n.checkBackup(bytes.NewReader(stream.Bytes()), applied); err != nil {
			n.judge.Failf("backups are consistent", "that of %s: %v", n.id, err)
			return
		}
		n.world.Count("backups checked")
		m.planRestores(stream.Bytes())
	}
	if err := r.BeginBackup(checkedBackup{job, check}); err != nil {
		n.judge.Failf("backups are consistent", "%s runs, and refuses one: %v", n.id, err)
	}
}

// checkedBackup calls read once the whole backup is written.
type checkedBackup struct {
	*replica.BackupJob
	read func()
}

func (b checkedBackup) End(index proto.Index, err error) {
	b.BackupJob.End(index, err)
	b.read()
}

// checkBackup requires that a backup has the state and the sessions of exactly its index.
func (n *node) checkBackup(stream io.Reader, atLeast proto.Index) error {
	r, err := backup.NewReader(stream)
	if err != nil {
		return err
	}
	var m proto.BackupMetadata
	var state machineSnapshot
	data, err := io.ReadAll(r)
	if err = errors.Join(err, m.Unmarshal(r.Metadata), json.Unmarshal(data, &state)); err != nil {
		return err
	}
	if _, misses := n.oracle.Misses(state.Applied, uint64(m.Index)); misses || m.Index < max(atLeast, state.Index) {
		return fmt.Errorf("it is of entry %d, its last command is at %d, and %d was applied before", m.Index, state.Index, atLeast)
	}
	if n.settings.durable {
		m.Sessions = withoutReplies(m.Sessions)
	}
	return errors.Join(
		n.oracle.Restored(n.number, state.Applied, sim.StoreOf(state.Values)),
		n.oracle.Sessions(n.number, uint64(m.Index), m.Sessions),
	)
}
