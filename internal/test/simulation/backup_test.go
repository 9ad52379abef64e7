package simulation

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/backup"
)

// Backup takes a backup, and checks the result.
func (m injector) Backup(i int) {
	n := m.node(i)
	if n.driver == nil {
		return
	}
	n.checkCopy()
	applied, restores, isWitness := n.driver.Applied(), n.restores, n.isWitness
	n.call(0, func(ctx context.Context, r *replica.Replica) {
		stream := &backupStream{replica: r}
		switch _, err := r.Backup(ctx, stream); {
		case isWitness && (err == nil || errors.Is(err, proto.ErrWitness)):
			n.checkServed(isWitness, "a backup", err)
			return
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
		if stream.shown == nil || stream.shown.Index < applied || stream.progress() != nil {
			n.judge.Failf("status shows a backup while it is written", "%s showed %+v, and then %+v", n.id, stream.shown, stream.progress())
		}
		n.world.Count("backups checked")
		m.planRestores(stream.Bytes())
		if n.host == nil {
			n.shelve(stream.Bytes())
		}
		if n.random.IntN(4) == 0 {
			n.checkCancelledBackup(r)
		}
	})
}

// backupStream receives a backup, and records the last progress that the status has shown meanwhile.
type backupStream struct {
	bytes.Buffer
	replica *replica.Replica
	shown   *proto.SnapshotTransfer
	cancel  func() // if set, it is called at each write
}

func (s *backupStream) Write(data []byte) (int, error) {
	if s.cancel != nil {
		s.cancel()
	}
	s.shown = cmp.Or(s.progress(), s.shown)
	return s.Buffer.Write(data)
}

func (s *backupStream) progress() *proto.SnapshotTransfer {
	var status proto.Status
	s.replica.CompleteStatus(&status)
	return status.Backup
}

// checkCancelledBackup cancels a backup once it writes. Its error must have the cause of the cancellation, unless
// that is the outcome of a command, and what it has written must be no backup.
func (n *node) checkCancelledBackup(r *replica.Replica) {
	cause := pick(n.random, errMachine, proto.ErrOutcomeUnknown)
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	stream := &backupStream{replica: r, cancel: func() { cancel(cause) }}
	_, err := r.Backup(ctx, stream)
	isInterrupted := stream.Len() == 0 || r.HasStopped()
	if !isInterrupted && (!errors.Is(err, context.Canceled) || errors.Is(err, cause) != (cause == errMachine)) {
		n.judge.Failf("a cancelled backup fails", "that of %s was cancelled by %q, and returns %v", n.id, cause, err)
	}
	if written, err := backup.NewReader(stream); err == nil {
		if _, err := io.ReadAll(written); err == nil {
			n.judge.Failf("a cancelled backup fails", "that of %s can be read", n.id)
		}
	}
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
