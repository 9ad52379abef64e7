package fromhashicorp

import (
	"fmt"

	hashicorp "github.com/hashicorp/raft"
)

// apply passes commands and valid configurations to fsm, through the methods that hashicorp/raft calls for them.
// respond gets each response before the next call of fsm, which may change what the response points to.
func apply(fsm hashicorp.FSM, entries []*hashicorp.Log, respond func(i int, response any)) error {
	if batching, ok := fsm.(hashicorp.BatchingFSM); ok && len(entries) > 0 {
		first, responses := entries[0].Index, batching.ApplyBatch(entries)
		if len(responses) != len(entries) {
			return fmt.Errorf("ApplyBatch of the FSM returned %d responses for %d entries from index %d", len(responses), len(entries), first)
		}
		for i, response := range responses {
			respond(i, response)
		}
		return nil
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
