package rafttest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// checking is a recorder whose check of backups may have a bug.
type checking struct {
	fixture.Recorder
	bug string
}

func (m *checking) CheckBackup(ctx context.Context, r io.Reader) (raft.Index, error) {
	switch m.bug {
	case "uses its own state":
		return fixture.CheckWith(m, r)
	case "refuses all":
		return 0, errors.New("no")
	case "accepts all":
		return 0, nil
	}
	return m.Recorder.CheckBackup(ctx, r)
}

// indexless is a durable machine whose check returns no index.
type indexless struct{ fixture.DurableMachine }

func (m *indexless) CheckBackup(ctx context.Context, r io.Reader) (raft.Index, error) {
	_, err := m.DurableMachine.CheckBackup(ctx, r)
	return 0, err
}

func TestChecksOfBackupsAreJudged(t *testing.T) {
	t.Parallel()
	judge := func(machine func() raft.StateMachine) error {
		c := untimedChecker(t, func(string) (raft.StateMachine, error) { return machine(), nil })
		return c.try(Case{Before: []string{"a"}, Between: []string{"b"}, After: []string{"c"}}, newLedger(), func(r *trial) {
			checkReplicas(r)
			checkBackups(r)
		})
	}
	require.NoError(t, judge(func() raft.StateMachine { return new(checking) }))
	require.NoError(t, judge(func() raft.StateMachine { return new(fixture.DurableMachine) }))
	require.ErrorContains(t, judge(func() raft.StateMachine { return new(indexless) }), "returns the index 0")
	for bug, want := range map[string]string{"uses its own state": `"c"`, "refuses all": "refuses a snapshot", "accepts all": "whose restore fails"} {
		require.ErrorContains(t, judge(func() raft.StateMachine { return &checking{bug: bug} }), want, bug)
	}
}

func TestClusterRestoresOnlyWithAChecker(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		machine raft.StateMachine
		want    error
	}{
		{new(fixture.Recorder), nil}, {new(fixture.DurableMachine), nil}, {new(fixture.Counter), raft.ErrUnsupported},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := NewCluster(t, 1, func(string) (raft.StateMachine, error) { return test.machine, nil })
			c.Propose([]byte("a"))
			var backup bytes.Buffer
			_, err := c.Node(0).Backup(t.Context(), &backup)
			require.NoError(t, err)
			_, err = c.Node(0).Restore(t.Context(), &backup)
			require.ErrorIs(t, err, test.want)
		})
	}
}
