package calls_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// judge gives each command a value that names its node, and refuses some commands.
type judge struct {
	fixture.Counter
	id raft.NodeID
}

func (j *judge) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	for i, c := range commands {
		results[i] = raft.ApplyResult{Response: []byte("holder"), Value: fmt.Sprintf("%s applied %s", j.id, c.Data), Err: map[string]error{
			"plain":    fixture.ErrHeld,
			"wrapped":  fmt.Errorf("lock x: %w", fixture.ErrHeld),
			"joined":   errors.Join(fixture.ErrHeld, fixture.ErrNotHeld),
			"foreign":  errors.Join(raft.ErrNotLeader, fixture.ErrHeld), // of a call to another cluster
			"unlisted": errors.New("a user typed: held"),
		}[string(c.Data)]}
	}
}

func judges(configure func(*raft.Config)) fixture.Options {
	return fixture.Options{
		Machine: func(id raft.NodeID) raft.StateMachine { return &judge{id: id} },
		Configure: func(config *raft.Config) {
			config.ForwardAll, config.ApplyErrors = true, []error{fixture.ErrHeld, fixture.ErrNotHeld}
			configure(config)
		},
	}
}

// requireVerdict requires the outcome that a judge gives to a command.
func requireVerdict(t *testing.T, command string, result raft.Result, err error) {
	t.Helper()
	require.Equal(t, "holder", string(result.Response), command)
	require.Equal(t, command != "fine", errors.As(err, new(*raft.ApplyError)), "%s: %v", command, err)
	require.Equal(t, command != "fine" && command != "unlisted", errors.Is(err, fixture.ErrHeld), "%s: %v", command, err)
	require.Equal(t, command == "joined", errors.Is(err, fixture.ErrNotHeld), "%s: %v", command, err)
	require.NotErrorIs(t, err, raft.ErrNotAccepted, command)
	if command == "plain" {
		require.Same(t, fixture.ErrHeld, errors.Unwrap(err))
	}
}

var verdicts = []string{"fine", "plain", "wrapped", "joined", "foreign", "unlisted"}

func TestResultHasOneShapeOnEveryPath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, judges(func(*raft.Config) {}))
		for _, id := range c.IDs {
			node, session := c.Node(id), c.Session(id)
			for _, propose := range []func([]byte) (raft.Result, error){
				func(command []byte) (raft.Result, error) { return node.Propose(t.Context(), command) },
				func(command []byte) (raft.Result, error) { return session.Propose(t.Context(), command) },
				func(command []byte) (raft.Result, error) {
					ended := make(chan fixture.Outcome, 1)
					node.ProposeAsync(command, func(result raft.Result, err error) { ended <- fixture.Outcome{Result: result, Err: err} })
					o := <-ended
					return o.Result, o.Err
				},
			} {
				for _, command := range verdicts {
					result, err := propose([]byte(command))
					requireVerdict(t, command, result, err)
					require.Equal(t, fmt.Sprintf("%s applied %s", id, command), result.Value)
				}
			}
		}
	})
}

func TestRepeatedRefusalOutlastsSnapshotsAndBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, isRestored := filepath.Join(testenv.TempDir(t), "restored"), false
		c := fixture.StartCluster(t, 1, judges(func(config *raft.Config) {
			if isRestored {
				config.Storage, config.DataDir = nil, dir
			}
		}))
		id := c.Session("a").ID()
		repeat := func(isFirst bool) {
			for i, command := range verdicts {
				result, err := c.Node("a").ProposeInSession(t.Context(), raft.SessionPlace{Session: id, Sequence: uint64(i + 1), FirstAwaited: 1}, []byte(command))
				requireVerdict(t, command, result, err)
				require.Equal(t, isFirst, result.Value != nil)
			}
		}
		repeat(true)
		repeat(false)
		c.TakeSnapshot("a")
		c.Restart("a")
		repeat(false)

		var backup bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &backup)
		require.NoError(t, err)
		isRestored = true
		require.NoError(t, raft.RestoreBackup(&backup, dir, fixture.Member("a")))
		c.Restart("a")
		repeat(false)
	})
}

func TestValueIsNotInJSON(t *testing.T) {
	data, err := json.Marshal(raft.Result{Index: 1, Term: 2, Value: func() {}})
	require.NoError(t, err)
	require.JSONEq(t, `{"Index": 1, "Term": 2, "Response": null}`, string(data))
}

func TestApplyErrorsMustBeToldApartByText(t *testing.T) {
	for problem, list := range map[string][]error{
		"have the same text":   {fixture.ErrHeld, fixture.ErrNotHeld, errors.New("held")},
		"is nil":               {nil},
		"how a command ended":  {fmt.Errorf("busy: %w", raft.ErrOverloaded)},
		"a text of 1025 bytes": {errors.New(strings.Repeat("x", 1025))},
		"has 1025 errors":      make([]error, 1025),
	} {
		config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
		config.ApplyErrors = list
		_, err := raft.NewNode(config, new(fixture.Counter), raft.NewMemoryNetwork().Transport("a"))
		require.ErrorIs(t, err, raft.ErrConfig)
		require.ErrorContains(t, err, problem)
	}
}

// valueMaker gives each command a new value, and knows which of them are still in memory.
type valueMaker struct {
	fixture.Counter
	mu   sync.Mutex
	made []weak.Pointer[[64]byte]
}

func (m *valueMaker) ApplyBatch(_ []raft.Command, results []raft.ApplyResult) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range results {
		value := new([64]byte)
		m.made, results[i].Value = append(m.made, weak.Make(value)), value
	}
}

func (m *valueMaker) kept() (n int) {
	runtime.GC()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.made {
		if p.Value() != nil {
			n++
		}
	}
	return n
}

func TestWaitingCallKeepsNoValuesOfOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.ForwardingAll, Machine: func(raft.NodeID) raft.StateMachine { return new(valueMaker) }})
		c.MakeLeader("a")
		waiting, other := c.Session("b"), c.Session("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isCall := fixture.ForwardedCallIn(message)
			return raft.Verdict{Drop: isCall}
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go waiting.Propose(ctx, []byte("increment"))
		c.ProposeLater(ctx, "b", "own")
		c.Node("b").ProposeAsync([]byte("own too"), nil)
		time.Sleep(heartbeat)
		for range 10 {
			c.Propose("a", "increment")
			for _, command := range []string{"increment", "own"} {
				_, err := other.Propose(t.Context(), []byte(command))
				require.NoError(t, err)
			}
		}
		time.Sleep(2 * heartbeat)
		require.Zero(t, c.Members["b"].Machine.(*valueMaker).kept())
	})
}
