package hosts_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/test/testhosts"
)

func TestBackupOfAHostSkipsItsWitnesses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hosts, dir := testhosts.StartWithWitness(t, raft.Config{}), testenv.TempDir(t)
		hosts.Found(1, 1)
		time.Sleep(10 * time.Second)
		c := hosts.ByID["c"]
		_, err := c.Backup(t.Context(), dir)
		require.ErrorIs(t, err, raft.ErrWitness)
		require.ErrorIs(t, err, raft.ErrNoData)

		_, err = c.Create(t.Context(), testhosts.FirstDataGroup, map[raft.NodeID]string{"c": "c:1"})
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		backups, err := c.Backup(t.Context(), dir)
		require.NoError(t, err)
		require.Len(t, backups, 1)
		require.Equal(t, testhosts.FirstDataGroup, backups[0].Group)
	})
}
