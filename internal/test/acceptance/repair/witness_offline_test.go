package repair_test

import (
	"io"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// startWitnessOnDisk starts a and b with 30 commands, and adds the witness w. All have data directories.
func startWitnessOnDisk(t *testing.T) *fixture.Cluster {
	options := fixture.Directories(t)
	onDisk := options.Each
	options.Each = func(id raft.NodeID, config *raft.Config) {
		onDisk(id, config)
		config.Witness = id == "w"
	}
	c := fixture.StartFilled(t, 2, options)
	c.AddVoters("w")
	c.Propose("a", "witnessed")
	c.Propose("a", "last")
	time.Sleep(time.Second)
	return c
}

func TestOfflineToolsReadAWitnessAndTakeNoStateFromIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWitnessOnDisk(t)
		c.Kill("w")
		dir, before := c.OfflineDir("w"), fixture.ReadFiles(t, c.Config("w").DataDir)

		s, err := raft.VerifyDataDir(dir)
		require.NoError(t, err)
		require.True(t, s.Witness)
		require.Contains(t, s.String(), "it is a witness")
		var data []string
		require.NoError(t, raft.InspectLog(dir, 0, func(e raft.LogEntry) bool { data = append(data, string(e.Data)); return true }))
		require.Contains(t, data, "witnessed")

		_, err = raft.RecoverCluster(dir, raft.Member{ID: "w"})
		require.ErrorIs(t, err, raft.ErrWitness)
		_, err = raft.SalvageBackup(dir, io.Discard)
		require.ErrorIs(t, err, raft.ErrWitness)
		require.Equal(t, before, fixture.ReadFiles(t, c.Config("w").DataDir))
	})
}

func TestAdoptedWitnessStaysOne(t *testing.T) {
	t.Parallel()
	fixture.PlainOnly(t, "it adopts the directory of a node")
	synctest.Test(t, func(t *testing.T) {
		c := startWitnessOnDisk(t)
		c.Stop("w")
		config := c.Config("w")
		config.DataDir, config.Join, config.Witness = filepath.Join(testenv.TempDir(t), "host"), false, false
		require.NoError(t, raft.AdoptDataDir(config.DataDir, c.OfflineDir("w"), 0))
		open := func(_ raft.GroupID, _ bool, config *raft.Config) (raft.StateMachine, error) {
			config.Witness = true
			return nil, nil
		}
		host, err := raft.NewHost(raft.HostConfig{Config: config, Open: open}, c.Network.Transport("w"))
		require.NoError(t, err)
		require.NoError(t, host.Start(t.Context()))
		defer func() { require.NoError(t, host.Stop(t.Context())) }()

		c.Kill("b")
		c.LeaderOf("a")
		c.Propose("a", "with the vote of the host")
		require.EqualValues(t, "w", host.Overview(raft.ReadyOptions{}).Groups[0].Witness)
	})
}
