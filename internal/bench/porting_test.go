package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"testing"
	"time"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The adapter that docs/from-hashicorp.md shows.

// ported runs the FSM of a program that was written for hashicorp/raft.
type ported struct {
	raft.Unimplemented
	fsm hashicorp.FSM
}

func (p ported) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	for i, c := range commands {
		l := &hashicorp.Log{Index: uint64(c.Index), Term: uint64(c.Term), Data: bytes.Clone(c.Data)} // an FSM may keep it
		switch response := p.fsm.Apply(l).(type) {
		case nil:
		case error:
			results[i].Err = response // Propose returns it as an *ApplyError
		default:
			results[i].Response = fmt.Append(nil, response) // responses cross the network: encode them as you like
		}
	}
}

func (p ported) CaptureSnapshot() (raft.SnapshotView, error) {
	snapshot, err := p.fsm.Snapshot()
	return view{snapshot}, err
}

func (p ported) RestoreFrom(_ context.Context, r io.Reader) error {
	return p.fsm.Restore(io.NopCloser(r))
}

// view is a snapshot of such an FSM.
type view struct{ hashicorp.FSMSnapshot }

func (v view) WriteTo(_ context.Context, w io.Writer) error { return v.Persist(sink{w}) }
func (v view) Close() error                                 { v.Release(); return nil }

type sink struct{ io.Writer }

func (sink) ID() string    { return "" }
func (sink) Cancel() error { return nil }
func (sink) Close() error  { return nil }

// sum is an FSM as programs on hashicorp/raft have it.
type sum struct{ total int }

func (s *sum) Apply(l *hashicorp.Log) any {
	n, err := strconv.Atoi(string(l.Data))
	if err != nil {
		return err
	}
	s.total += n
	return s.total
}

func (s *sum) Snapshot() (hashicorp.FSMSnapshot, error) { return total(s.total), nil }

func (s *sum) Restore(r io.ReadCloser) error {
	_, err := fmt.Fscan(r, &s.total)
	return errors.Join(err, r.Close())
}

type total int

func (t total) Persist(to hashicorp.SnapshotSink) error {
	if _, err := fmt.Fprint(to, int(t)); err != nil {
		return errors.Join(err, to.Cancel())
	}
	return to.Close()
}

func (total) Release() {}

// An FSM answers the same on both libraries, and comes back from its snapshot.
func TestPortedStateMachine(t *testing.T) {
	commands := []string{"3", "4", "x", "-2"}
	theirs := hashicorpResponses(t, commands)

	storage := raft.NewMemoryStorage()
	for life := range 2 {
		fsm := new(sum)
		config := raft.Config{ID: "a", Address: "a", Peers: map[raft.NodeID]string{"a": "a"}, Storage: storage, ElectionTimeout: 50 * time.Millisecond}
		node, err := raft.NewNode(config, ported{fsm: fsm}, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		require.NoError(t, node.Start(t.Context()))
		_, err = node.WaitForLeader(t.Context())
		require.NoError(t, err)
		if life == 0 {
			for i, command := range commands {
				result, err := node.Propose(t.Context(), []byte(command))
				var refused *raft.ApplyError
				if errors.As(err, &refused) {
					require.Equal(t, theirs[i], refused.Err.Error())
				} else {
					require.NoError(t, err)
					require.Equal(t, theirs[i], string(result.Response))
				}
			}
			_, err = node.TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		require.NoError(t, node.Stop(t.Context()))
		require.Equal(t, 5, fsm.total)
	}
}

// hashicorpResponses returns what the commands are answered on hashicorp/raft.
func hashicorpResponses(t *testing.T, commands []string) (responses []string) {
	config := hashicorp.DefaultConfig()
	config.LocalID, config.LogOutput = "a", io.Discard
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = 50*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
	store := hashicorp.NewInmemStore()
	address, transport := hashicorp.NewInmemTransport("a")
	node, err := hashicorp.NewRaft(config, new(sum), store, store, hashicorp.NewInmemSnapshotStore(), transport)
	require.NoError(t, err)
	defer func() { require.NoError(t, node.Shutdown().Error()) }()
	require.NoError(t, node.BootstrapCluster(hashicorp.Configuration{Servers: []hashicorp.Server{{ID: "a", Address: address}}}).Error())
	require.True(t, <-node.LeaderCh())
	for _, command := range commands {
		f := node.Apply([]byte(command), 0)
		require.NoError(t, f.Error())
		responses = append(responses, fmt.Sprint(f.Response()))
	}
	return responses
}
