package fromhashicorp_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
	"github.com/raft/raft/rafttest"
)

func encodeText(response any) []byte { return fmt.Append(nil, response) }

// opener returns what rafttest needs to open an adapted FSM.
func opener(newFSM func() hashicorp.FSM) func(string) (raft.StateMachine, error) {
	return func(string) (raft.StateMachine, error) { return fromhashicorp.Adapt(newFSM(), encodeText), nil }
}

var kindsOfFSM = map[string]func() hashicorp.FSM{
	"plain":    func() hashicorp.FSM { return new(ledger) },
	"batching": func() hashicorp.FSM { return new(batchingLedger) },
	"checksum": func() hashicorp.FSM { return new(summingLedger) },
}

func TestAdaptedFSMMeetsTheRequirements(t *testing.T) {
	command := func(r *rand.Rand) []byte { return fmt.Append(nil, []string{"x", "y", "no"}[r.IntN(3)], r.IntN(100)) }
	for name, newFSM := range kindsOfFSM {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { rafttest.TestStateMachine(t, opener(newFSM), command) })
			rafttest.Simulate(t, opener(newFSM), command, rafttest.Simulation{Lives: 3})
		})
	}
}

func TestResponsesReachTheProposer(t *testing.T) {
	for name, newFSM := range kindsOfFSM {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := rafttest.NewCluster(t, 3, opener(newFSM))
				result := c.Propose([]byte("x"))
				require.Equal(t, "&{1}", string(result.Response))
				leader := c.Node(c.Leader())
				result, err := leader.Propose(t.Context(), []byte("y"))
				require.NoError(t, err)
				require.Equal(t, &receipt{2}, result.Value)
				_, err = leader.Propose(t.Context(), []byte("no"))
				require.ErrorIs(t, err, errRefused)
				require.ErrorAs(t, err, new(*raft.ApplyError))
				c.WaitEqual()
			})
		})
	}
}

// applyBatch applies commands at the indexes 7, 8 and so on of term 3, and then overwrites their buffers.
func applyBatch(machine raft.StateMachine, commands ...string) []raft.ApplyResult {
	var batch []raft.Command
	for i, command := range commands {
		batch = append(batch, raft.Command{Index: raft.Index(7 + i), Term: 3, Data: []byte(command)})
	}
	results := make([]raft.ApplyResult, len(batch))
	machine.(raft.BatchStateMachine).ApplyBatch(batch, results)
	for _, command := range batch {
		clear(command.Data)
	}
	return results
}

func TestFSMMayKeepItsEntries(t *testing.T) {
	want := []*hashicorp.Log{{Index: 7, Term: 3, Data: []byte("x")}, {Index: 8, Term: 3, Data: []byte("no")}}
	plain, batching := new(ledger), new(batchingLedger)
	for _, fsm := range []hashicorp.FSM{plain, batching} {
		results := applyBatch(fromhashicorp.Adapt(fsm, nil), "x", "no")
		require.Equal(t, []raft.ApplyResult{{Value: &receipt{1}}, {Err: errRefused}}, results)
	}
	require.Equal(t, want, plain.entries)
	require.Equal(t, [][]*hashicorp.Log{want}, batching.batches)
}

// echo responds with one buffer, or with nil to an empty command.
type echo struct {
	ledger
	buffer [1]byte
}

func (e *echo) Apply(entry *hashicorp.Log) any {
	if copy(e.buffer[:], entry.Data) == 0 {
		return nil
	}
	return e.buffer[:]
}

func TestResponseIsEncodedBeforeTheNextCommand(t *testing.T) {
	results := applyBatch(fromhashicorp.Adapt(new(echo), func(response any) []byte { return response.([]byte) }), "x", "y", "")
	require.Equal(t, "xy", string(results[0].Response)+string(results[1].Response))
	require.Zero(t, results[2])
}

func TestMissingResponsePanics(t *testing.T) {
	require.PanicsWithError(t, "ApplyBatch of the FSM returned 1 responses for 2 entries from index 7", func() {
		applyBatch(fromhashicorp.Adapt(&batchingLedger{missing: 1}, nil), "x", "y")
	})
}

// fullLedger has every optional method.
type fullLedger struct{ durableLedger }

func (*fullLedger) Checksum() (uint64, error) { return 1, nil }
func (*fullLedger) Close() error              { return errRefused }

func TestAdapterHasTheExtensionsOfItsFSM(t *testing.T) {
	type checker = raft.BackupChecker
	for _, fsm := range []hashicorp.FSM{
		new(ledger), new(durableLedger), new(summingLedger), new(fullLedger), new(checkingLedger),
		struct {
			*durableLedger
			checker
		}{},
		struct {
			*summingLedger
			checker
		}{},
		struct {
			*fullLedger
			checker
		}{},
	} {
		extensions := func(v any) [4]bool {
			_, isDurable := v.(raft.DurableStateMachine)
			_, hasChecksum := v.(raft.ChecksumStateMachine)
			_, checks := v.(raft.BackupChecker)
			closer, ok := v.(io.Closer)
			return [4]bool{isDurable, hasChecksum, checks, ok && closer.Close() == errRefused}
		}
		require.Equal(t, extensions(fsm), extensions(fromhashicorp.Adapt(fsm, nil)), "%T", fsm)
	}
}

type checkingLedger struct{ ledger }

func (*checkingLedger) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	return 0, new(ledger).Restore(io.NopCloser(r))
}

type wrongSignatures struct{ *ledger }

func (wrongSignatures) AppliedIndex() (uint64, error) { return 0, nil }
func (wrongSignatures) Sync() (uint64, error)         { return 0, nil }

func TestFSMThatIsNearlyDurableIsRefused(t *testing.T) {
	config := raft.Config{ID: "a", Address: "a", Peers: map[raft.NodeID]string{"a": "a"}, Storage: raft.NewMemoryStorage()}
	_, err := raft.NewNode(config, fromhashicorp.Adapt(wrongSignatures{}, nil), raft.NewMemoryNetwork().Transport("a"))
	require.ErrorIs(t, err, raft.ErrConfig)
	require.ErrorContains(t, err, "is no DurableStateMachine")
}

func TestFSMChecksABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 1, opener(func() hashicorp.FSM { return new(checkingLedger) }))
		c.Propose([]byte("x"))
		var good, bad bytes.Buffer
		_, err := c.Node(0).Backup(t.Context(), &good)
		require.NoError(t, err)
		require.NoError(t, raft.WriteBackup(&bad, raft.EntryID{Index: 1, Term: 1}, strings.NewReader("no ledger")))
		c.Propose([]byte("y"))

		_, err = c.Node(0).Restore(t.Context(), &bad)
		require.ErrorContains(t, err, "refuses the backup's state")
		_, err = c.Node(0).Restore(t.Context(), &good)
		require.NoError(t, err)
		require.Equal(t, "&{2}", string(c.Propose([]byte("z")).Response))
	})
}

func TestDurableFSMIsNotGivenACommandTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsm := new(durableLedger)
		c := rafttest.NewCluster(t, 1, opener(func() hashicorp.FSM { return fsm }))
		c.Propose([]byte("x"))
		c.Restart(0)
		c.Propose([]byte("y"))
		require.Len(t, fsm.entries, 2)
	})
}

func streaming(fsm hashicorp.FSM) raft.StreamingStateMachine {
	return fromhashicorp.Adapt(fsm, nil).(raft.StreamingStateMachine)
}

func TestSinkReportsWhatPersistHides(t *testing.T) {
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, test := range map[string]struct {
		ctx         context.Context
		w           io.Writer
		calls, want string
	}{
		"closed":          {t.Context(), io.Discard, "write close", ""},
		"left open":       {t.Context(), io.Discard, "write", ""},
		"deferred cancel": {t.Context(), io.Discard, "write close cancel", ""},
		"cancelled":       {t.Context(), io.Discard, "write cancel close", "cancelled its snapshot"},
		"late write":      {t.Context(), io.Discard, "close write", "wrote to a closed snapshot"},
		"failed write":    {t.Context(), brokenWriter(), "write close", "closed pipe"},
		"ended context":   {cancelled, io.Discard, "write close", "context canceled"},
	} {
		t.Run(name, func(t *testing.T) {
			s := &snapshot{persist: func(sink hashicorp.SnapshotSink) error {
				require.NotEmpty(t, sink.ID())
				write := func() error { _, err := sink.Write([]byte("state")); return err }
				for call := range strings.FieldsSeq(test.calls) {
					_ = map[string]func() error{"write": write, "close": sink.Close, "cancel": sink.Cancel}[call]()
				}
				return nil
			}}
			view, err := streaming(&fixedSnapshot{snapshot: s}).CaptureSnapshot()
			require.NoError(t, err)
			if err := view.WriteTo(test.ctx, test.w); test.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, test.want)
			}
			require.Zero(t, s.releases)
			require.NoError(t, view.Close())
			require.Equal(t, 1, s.releases)
		})
	}
}

func TestFailedSnapshotGivesNoView(t *testing.T) {
	view, err := streaming(&fixedSnapshot{err: errRefused}).CaptureSnapshot()
	require.ErrorIs(t, err, errRefused)
	require.Nil(t, view)
}

// The decoder of a ledger stops at the end of its value.
func TestRestoreReadsToTheEnd(t *testing.T) {
	errLate := errors.New("wrong checksum")
	machine := streaming(new(ledger))
	require.ErrorIs(t, machine.RestoreFrom(t.Context(), io.MultiReader(strings.NewReader("[]"), iotest.ErrReader(errLate))), errLate)
	require.ErrorContains(t, machine.RestoreFrom(t.Context(), strings.NewReader("?")), "invalid character")
	require.NoError(t, machine.RestoreFrom(t.Context(), strings.NewReader("[]\n")))
}
