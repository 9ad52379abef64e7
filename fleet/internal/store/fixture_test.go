package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
)

// sized returns the size of a test for the default run, or for the full one.
func sized[T any](small, full T) T {
	if os.Getenv("RAFT_TEST_FULL") == "1" {
		return full
	}
	return small
}

// transaction is what a script needs.
type transaction interface {
	Get(key []byte) ([]byte, error)
	Scan(from, to []byte) iter.Seq2[[]byte, []byte]
	Set(key, value []byte)
	Delete(key []byte)
	Emit(event []byte)
}

var errScript = errors.New("the script has failed")

// runScript takes steps such as "set:KEY:VALUE scan:FROM:TO", and returns what they have read. It ignores failed reads.
func runScript[T transaction](tx T, script []byte) (read []byte, err error) {
	for step := range strings.FieldsSeq(string(script)) {
		parts := bytes.Split([]byte(step+"::"), []byte(":"))
		switch name, a, b := string(parts[0]), parts[1], parts[2]; name {
		case "set":
			tx.Set(a, b)
		case "fill":
			size, _ := strconv.Atoi(string(b))
			tx.Set(a, make([]byte, size))
		case "delete":
			tx.Delete(a)
		case "emit":
			tx.Emit(a)
		case "get":
			if value, _ := tx.Get(a); value != nil {
				read = fmt.Appendf(read, "%s=%s ", a, value)
			}
		case "scan", "first", "grow":
			for key, value := range tx.Scan(a, b) {
				if read = fmt.Appendf(read, "%s=%s ", key, value); name == "first" {
					break
				} else if name == "grow" && len(key) < 2 {
					tx.Set(append(key, 'a'), value)
				}
			}
		case "fail":
			return read, errScript
		case "panic":
			panic("on purpose")
		}
	}
	return read, nil
}

func optionsOn(fs vfs.FS) Options {
	return Options{
		FS: fs, Logger: zap.NewNop(), Apply: runScript[*Tx], Query: runScript[*Tx], Errors: []error{errScript},
		OnEvents: func(raft.GroupID) {}, Limits: DefaultLimits,
	}
}

// fixture is a store that closes with its test.
type fixture struct {
	*Store
	t *testing.T
}

func newStore(t *testing.T) fixture { return openOn(t, vfs.NewMem()) }

func openOn(t *testing.T, fs vfs.FS) fixture { return openWith(t, optionsOn(fs)) }

func openWith(t *testing.T, options Options) fixture {
	t.Helper()
	s, err := Open("/shards", options)
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := s.Close(); s.Err() == nil {
			require.NoError(t, err, "no iterator and no snapshot is left open")
		}
	})
	return fixture{s, t}
}

// withHook calls hook before each operation, which fails with its error.
func withHook(fs vfs.FS, hook func(errorfs.Op) error) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(hook))
}

// changes reports whether an operation writes to the disk.
func changes(op errorfs.Op) bool {
	return op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileClose
}

// holding returns the argument of Tend for a host with these logs.
func holding(groups ...raft.GroupID) func() []raft.GroupID {
	return func() []raft.GroupID { return groups }
}

// shard drives a state machine as a node would.
type shard struct {
	*Machine
	t *testing.T
}

func (s fixture) shard(group raft.GroupID) shard {
	s.t.Helper()
	m, err := s.OpenMachine(group, false)
	require.NoError(s.t, err)
	return shard{m, s.t}
}

var epoch = time.UnixMilli(1_800_000_000_000)

// request returns a command whose id is from a time after the epoch, as is its proposal.
func request(at time.Duration, script string) Command {
	now := epoch.Add(at)
	return Command{Op: OpExecute, Flags: MayEmit, Time: now.UnixMicro(), ID: ID{Low: uint64(at)}.At(now), Table: "t", Data: []byte(script)}
}

// try applies commands as one batch, at the next indexes.
func (s shard) try(commands ...Command) (replies []Reply, err error) {
	batch, results := make([]raft.Command, len(commands)), make([]raft.ApplyResult, len(commands))
	for i, c := range commands {
		batch[i] = raft.Command{Index: s.Header().Applied + raft.Index(i+1), Data: c.AppendTo(nil)}
	}
	if err := s.ApplyTransaction(batch, results); err != nil {
		return nil, err
	}
	for _, result := range results {
		reply, err := DecodeReply(result.Response)
		require.NoError(s.t, err)
		replies = append(replies, reply)
	}
	return replies, nil
}

func (s shard) apply(c Command) Reply {
	s.t.Helper()
	replies, err := s.try(c)
	require.NoError(s.t, err)
	return replies[0]
}

// next returns a request with a new id.
func (s shard) next(script string) Command {
	return request(time.Duration(s.Header().Applied)*time.Millisecond, script)
}

func (s shard) run(script string) {
	s.t.Helper()
	reply := s.apply(s.next(script))
	require.Equal(s.t, Done, reply.Code, reply.Text)
}

// fillWithNoise stores keys whose values do not compress.
func (s shard) fillWithNoise(keys int) {
	var script []byte
	for i := range keys {
		script = fmt.Appendf(script, "set:key%04d:%s ", i, rand.Text())
	}
	s.run(string(script))
}

func (s shard) query(script string) string {
	s.t.Helper()
	reply, err := s.Query(s.t.Context(), "t", []byte(script))
	require.NoError(s.t, err)
	return string(reply.Data)
}

func (s shard) sync() raft.Index {
	s.t.Helper()
	index, err := s.Sync()
	require.NoError(s.t, err)
	return index
}

// snapshot also serves to compare whole states.
func (s shard) snapshot() []byte {
	s.t.Helper()
	view, err := s.CaptureSnapshot()
	require.NoError(s.t, err)
	defer view.Close()
	var b bytes.Buffer
	require.NoError(s.t, view.WriteTo(s.t.Context(), &b))
	return b.Bytes()
}

func (s shard) restore(snapshot []byte) error {
	return s.RestoreFrom(s.t.Context(), bytes.NewReader(snapshot))
}

// loadsOf returns the commands by which an attempt to restore a fleet fills a shard.
func loadsOf(t *testing.T, attempt uint64, snapshot []byte) (commands []Command) {
	add := func(op Op, data []byte) error {
		commands = append(commands, Command{Op: op, ID: ID{Low: attempt}, Number: uint64(len(commands)), Data: clone(data)})
		return nil
	}
	h, last, err := ReadSnapshot(t.Context(), bytes.NewReader(snapshot), func(chunk []byte) error { return add(OpLoad, chunk) })
	require.NoError(t, errors.Join(err, add(OpSeal, h.Seal(last))))
	return commands
}

// largeScript makes a state of three chunks.
var largeScript = fmt.Sprintf("fill:large1:%d fill:large2:%[1]d set:small:value emit:event", chunkBytes)
