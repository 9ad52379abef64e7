package main

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/plugin/tan"
)

// dragonboatTuning holds the settings of dragonboat that depend on the row.
type dragonboatTuning struct {
	tan   bool           // instead of Pebble; it reserves 64 MiB of disk for each replica
	small bool           // Pebble has a buffer of 4 MiB, as tan always has
	soft  map[string]int // the "soft settings" that differ from the defaults
}

// dragonboatTuningFor returns the best setting that was found for a row, on 2 CPUs. These were tried with 1 to 1,000 groups:
//
//   - Tan or Pebble. Tan is fastest with one group, and Pebble with 16. Tan reserves too much disk to try it with hundreds.
//   - A Pebble buffer of 4, 64 or 128 MiB. The default of 128 MiB favours dragonboat, because a short cell seldom flushes it.
//   - The default queues and connections, or short queues and one connection to each host. The latter are mostly faster.
//   - 1, 2 or 4 workers, and 1 or 2 logs. More than one gains nothing.
//   - Entry slices of 4 to 512. The fastest are 8 with 256 groups, and 64 with 1,000.
//   - A NodeReloadMillisecond of 5,000. It gains nothing under load, but saves idle CPU.
//
// Equal trials differ by up to a third, so close alternatives may be as good. The rows of sleeping groups have
// settings that save memory. Dragonboat takes no periodic snapshots in any row, while this library does.
func dragonboatTuningFor(o options) dragonboatTuning {
	groups := o.Groups
	if groups == 0 { // the default queues refuse the commands of 4096 callers
		return dragonboatTuning{tan: true, soft: map[string]int{"IncomingProposalQueueLength": 16384, "IncomingReadIndexQueueLength": 16384}}
	}
	// Each replica allocates its queues at full length. They still have room for all callers of a group.
	soft := map[string]int{
		"IncomingProposalQueueLength": max(32, 2048/groups), "IncomingReadIndexQueueLength": 16, "ReceiveQueueLength": 64,
		"PendingProposalShards": 1, "StreamConnections": 1, "SendQueueLength": 8192,
	}
	if groups >= 256 {
		// A replica allocates a slice of this size for nearly every append.
		soft["InMemEntrySliceSize"], soft["MinEntrySliceFreeSize"] = 8, 2
		soft["TaskBatchSize"], soft["ReceiveQueueLength"] = 32, 32
	}
	if groups >= 1000 {
		soft["InMemEntrySliceSize"], soft["MinEntrySliceFreeSize"] = 64, 8
	}
	if o.Sleeps { // a group has one caller at most, and the workers need not look for new groups all the time
		soft["InMemEntrySliceSize"], soft["MinEntrySliceFreeSize"] = 8, 2
		soft["IncomingProposalQueueLength"], soft["IncomingReadIndexQueueLength"] = 4, 4
		soft["TaskBatchSize"], soft["TaskQueueInitialCap"], soft["NodeReloadMillisecond"] = 4, 4, 5000
	}
	return dragonboatTuning{small: o.Sleeps, tan: groups == 1, soft: soft}
}

// expert has one worker of each kind, and one log. The defaults, 16 or more of each, suit a machine with many cores.
func (t dragonboatTuning) expert() config.ExpertConfig {
	expert := config.GetDefaultExpertConfig()
	expert.Engine = config.EngineConfig{ExecShards: 1, CommitShards: 1, ApplyShards: 1, SnapshotShards: 1, CloseShards: 1}
	expert.LogDB.Shards = 1
	if t.tan || t.small {
		expert.LogDB.KVWriteBufferSize = 4 << 20
	}
	if t.tan {
		expert.LogDBFactory = tan.Factory
	}
	return expert
}

// writeSoft writes the file that dragonboat reads from the working directory when a process starts.
func (t dragonboatTuning) writeSoft(dir string) error {
	data, err := json.Marshal(t.soft)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "dragonboat-soft-settings.json"), data, 0o644)
}
