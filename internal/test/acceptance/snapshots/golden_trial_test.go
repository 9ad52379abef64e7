package snapshots_test

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Data directories that versions up to 0.4.0 have left while the state machine of a had a backup on trial.

const beforeTrial = "snapshots/before-trial"

// triedState is what a DurableStateMachine has kept then.
func triedState() fixture.DurableState {
	return fixture.DurableState{Commands: []string{backupCommand}, Applied: backupIndex}
}

// aloneAmidATrial returns a sole voter that has not started, and its own state. The log is compacted, so for a
// DurableStateMachine only the file of the trial has that.
func aloneAmidATrial(t *testing.T, kind machineKind, options fixture.Options) (*restorable, []string) {
	c, own := newRestorable(t, 1, kind, options), []string{ownCommand}
	home := map[bool]string{false: "node", true: "host"}[fixture.IsHosted()]
	require.NoError(t, os.CopyFS(c.Config("a").DataDir, os.DirFS(fmt.Sprintf("../testdata/golden/trials-0.4.0/%s-%s", home, kind))))
	c.durables["a"] = &fixture.DurableMachine{Durable: triedState()}
	for i := range 50 {
		own = append(own, fmt.Sprint("command ", i))
	}
	return c, append(own, "last")
}

// threeAmidATrial returns three voters with durable state machines that have not started.
func threeAmidATrial(t *testing.T, options fixture.Options) *restorable {
	fixture.PlainOnly(t, "these are directories of nodes")
	c := newRestorable(t, 3, durableKind, options)
	for _, id := range c.IDs {
		require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS(goldenRestores+"trying/"+string(id))))
	}
	c.durables["a"] = &fixture.DurableMachine{Durable: triedState()}
	return c
}

func TestGoldenTrialIsUndone(t *testing.T) {
	t.Parallel()
	forKinds(t, []machineKind{plainKind, durableKind}, func(t *testing.T, kind machineKind) {
		c, own := aloneAmidATrial(t, kind, fixture.Directories(t))
		c.Start("a")
		requireLasting(c.Cluster, own...)
		requireOnlySnapshots(c.Cluster, "a")
	})
	if !fixture.IsHosted() {
		synctest.Test(t, func(t *testing.T) {
			c := threeAmidATrial(t, fixture.Directories(t))
			c.Start(c.IDs...)
			requireLasting(c.Cluster, ownCommand)
			requireOnlySnapshots(c.Cluster, "a")
		})
	}
}

// The disk of the state machine keeps what it had, and Sync says so.
func TestGoldenTrialIsUndoneUntilASyncCoversThat(t *testing.T) {
	t.Parallel()
	const ownIndex = 54
	for name, kept := range map[string]struct {
		fixture.DurableState
		synced raft.Index
	}{
		"the backup":                     {triedState(), backupIndex},
		"the backup, and Sync says less": {triedState(), ownIndex - 1},
		"a backup of the same index":     {fixture.DurableState{Commands: []string{backupCommand}, Applied: ownIndex}, ownIndex},
		"an older backup":                {fixture.DurableState{Commands: []string{backupCommand}, Applied: 3}, 3},
		"nothing":                        {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := fixture.Directories(t)
				options.Configure = fixture.FrequentSnapshots
				c, want := aloneAmidATrial(t, durableKind, options)
				m := c.durables["a"]
				m.Durable, m.SyncResult = kept.DurableState, func(current raft.Index) raft.Index {
					if kept.synced == ownIndex-1 && current != backupIndex {
						return ownIndex // the disk has got as far as the beginning of the trial
					}
					return kept.synced
				}
				write := func() {
					c.Start("a")
					c.Leader()
					c.AwaitApplied(want...)
					c.ProposeMany("a", 100, 30)
					want = c.Applied("a")
				}
				for range 2 {
					write()
					c.Kill("a")
					m.Durable = fixture.DurableState{Commands: slices.Clone(kept.Commands), Applied: kept.Applied}
				}
				m.SyncResult = nil
				write()
				require.NoFileExists(t, c.ReplicaDir("a")+"/"+beforeTrial)
				requireLasting(c.Cluster, want...)
			})
		})
	}
}

func TestGoldenTrialIsUndoneInARepair(t *testing.T) {
	t.Parallel()
	for _, lags := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := threeAmidATrial(t, fixture.Repairing(t))
			m := c.durables["a"]
			if lags {
				m.SyncResult = func(raft.Index) raft.Index { return backupIndex }
			}
			c.Corrupt("a", fixture.LogFiles, ownCommand)
			c.Start(c.IDs...)
			c.AwaitRepair([]string{ownCommand}, "a")
			c.AwaitVoters("abc")
			c.Kill("a")
			if lags {
				m.Durable, m.SyncResult = triedState(), nil
			}
			c.Start("a")
			requireLasting(c.Cluster, ownCommand, "afterwards")
		})
	}
}

func TestGoldenTrialIsUndoneAfterARecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, own := aloneAmidATrial(t, durableKind, fixture.Directories(t))
		recoverAlone(c.Cluster, "a")
		requireLasting(c.Cluster, own...)
	})
}

// A repair would keep the state of the backup, and serve it as that of the cluster.
func TestGoldenTrialWithADamagedCopyDoesNotStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		options.Ended = fixture.AnyExit
		c := threeAmidATrial(t, options)
		c.Corrupt("a", beforeTrial, ownCommand)
		for range 2 {
			c.Start("a")
			c.AwaitEnd("a")
			require.ErrorContains(t, c.Node("a").Err(), "cannot get its own state back")
			c.Stop("a")
		}
		require.Zero(t, c.durables["a"].Restored)
	})
}
