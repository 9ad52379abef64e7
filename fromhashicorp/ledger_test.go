package fromhashicorp_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

var errRefused = errors.New("refused")

// record is a command that a ledger has applied.
type record struct {
	Index, Term uint64
	Data        string
}

// receipt is the response of a ledger.
type receipt struct{ Count int }

// ledger is an FSM that lists its commands. It refuses those that start with "no".
type ledger struct {
	mu       sync.Mutex
	records  []record
	entries  []*hashicorp.Log // all that Apply got; not part of the state
	restores int
}

func (l *ledger) Apply(entry *hashicorp.Log) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entry)
	if bytes.HasPrefix(entry.Data, []byte("no")) {
		return errRefused
	}
	l.records = append(l.records, record{entry.Index, entry.Term, string(entry.Data)})
	return &receipt{len(l.records)}
}

func (l *ledger) Snapshot() (hashicorp.FSMSnapshot, error) {
	records := l.list()
	return &snapshot{persist: func(sink hashicorp.SnapshotSink) error {
		if err := json.NewEncoder(sink).Encode(records); err != nil {
			return errors.Join(err, sink.Cancel())
		}
		return sink.Close()
	}}, nil
}

func (l *ledger) Restore(r io.ReadCloser) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = nil
	l.restores++
	return errors.Join(json.NewDecoder(r).Decode(&l.records), r.Close())
}

func (l *ledger) list() []record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.records)
}

// String returns the commands, separated by spaces.
func (l *ledger) String() string {
	var words []string
	for _, r := range l.list() {
		words = append(words, r.Data)
	}
	return strings.Join(words, " ")
}

// snapshot is an FSMSnapshot that counts its releases.
type snapshot struct {
	persist  func(hashicorp.SnapshotSink) error
	releases int
}

func (s *snapshot) Persist(sink hashicorp.SnapshotSink) error { return s.persist(sink) }
func (s *snapshot) Release()                                  { s.releases++ }

// fixedSnapshot is a ledger whose Snapshot has a given result.
type fixedSnapshot struct {
	ledger
	snapshot *snapshot
	err      error
}

func (f *fixedSnapshot) Snapshot() (hashicorp.FSMSnapshot, error) { return f.snapshot, f.err }

// batchingLedger is a BatchingFSM. It omits the last missing responses of each batch.
type batchingLedger struct {
	ledger
	batches [][]*hashicorp.Log
	missing int
}

func (b *batchingLedger) Apply(*hashicorp.Log) any { panic("a BatchingFSM gets batches") }

func (b *batchingLedger) ApplyBatch(entries []*hashicorp.Log) []any {
	b.batches = append(b.batches, entries)
	responses := make([]any, len(entries))
	for i, entry := range entries {
		if entry.Type == hashicorp.LogCommand {
			responses[i] = b.ledger.Apply(entry)
		}
	}
	return responses[b.missing:]
}

// durableLedger reports the index of its last command.
type durableLedger struct {
	ledger
	err error
}

func (d *durableLedger) AppliedIndex() (index raft.Index, err error) {
	if records := d.list(); len(records) > 0 {
		index = raft.Index(records[len(records)-1].Index)
	}
	return index, d.err
}

func (d *durableLedger) Sync() (raft.Index, error) { return d.AppliedIndex() }

// summingLedger has a checksum of its commands.
type summingLedger struct{ ledger }

func (s *summingLedger) Checksum() (uint64, error) {
	sum := fnv.New64a()
	fmt.Fprint(sum, s.String())
	return sum.Sum64(), nil
}

// startRestored restores a backup on the first of the members, and adds the others with empty directories.
func startRestored(t *testing.T, backup []byte, members []raft.Member) (leader *raft.Node, ledgers []*ledger) {
	network, root := raft.NewMemoryNetwork(), t.TempDir()
	for i, m := range members {
		config := raft.Config{ID: m.ID, Address: m.Address, DataDir: filepath.Join(root, string(m.ID)), SegmentBytes: 64 << 10, Join: i > 0}
		if i == 0 {
			config.Peers = map[raft.NodeID]string{m.ID: m.Address}
			require.NoError(t, raft.RestoreBackup(bytes.NewReader(backup), config.DataDir, m))
		}
		ledgers = append(ledgers, new(ledger))
		node, err := raft.NewNode(config, fromhashicorp.Adapt(ledgers[i], nil), network.Transport(m.ID))
		require.NoError(t, err)
		require.NoError(t, node.Start(t.Context()))
		t.Cleanup(func() { require.NoError(t, node.Stop(context.Background())) })
		if i == 0 {
			leader = node
			_, err = node.WaitForLeader(t.Context())
		} else {
			err = leader.EnsureMember(t.Context(), m)
		}
		require.NoError(t, err)
	}
	return leader, ledgers
}
