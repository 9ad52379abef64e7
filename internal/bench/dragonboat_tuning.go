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

// dragonboatTuningFor returns the best setting that was found for a row. README.md lists the trials.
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
