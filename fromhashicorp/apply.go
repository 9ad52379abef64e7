package fromhashicorp

import (
	"fmt"
	"slices"

	hashicorp "github.com/hashicorp/raft"
)

// batchEntries is the default of MaxAppendEntries. A BatchingFSM may rely on that bound.
const batchEntries = 64

// apply passes commands and valid configurations to fsm, through the methods that hashicorp/raft calls for them.
// respond gets each response before the next call of fsm, which may change what the response points to.
func apply(fsm hashicorp.FSM, entries []*hashicorp.Log, respond func(i int, response any)) error {
	if batching, ok := fsm.(hashicorp.BatchingFSM); ok {
		return applyInBatches(batching, entries, respond)
	}
	for i, entry := range entries {
		if entry.Type == hashicorp.LogCommand {
			respond(i, fsm.Apply(entry))
		} else if store, ok := fsm.(hashicorp.ConfigurationStore); ok {
			store.StoreConfiguration(entry.Index, hashicorp.DecodeConfiguration(entry.Data))
		}
	}
	return nil
}

func applyInBatches(fsm hashicorp.BatchingFSM, entries []*hashicorp.Log, respond func(i int, response any)) error {
	done := 0
	for batch := range slices.Chunk(entries, batchEntries) {
		first, responses := batch[0].Index, fsm.ApplyBatch(batch)
		if len(responses) != len(batch) {
			return fmt.Errorf("ApplyBatch of the FSM returned %d responses for %d entries from index %d", len(responses), len(batch), first)
		}
		for _, response := range responses {
			respond(done, response)
			done++
		}
	}
	return nil
}
