package simulation

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"path"

	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// farTrialIndex is that of a backup which is ahead of its group.
const farTrialIndex = 1 << 30

// endAmidTrial leaves a member as version 0.4.0 does if its process ends while it tries a backup: its state is in a file, and its
// database holds something else, which nothing may use.
func (n *node) endAmidTrial(random *rand.Rand) {
	if n.faultsOver || n.driver == nil || n.isWitness || n.isUnsound() || n.ticket != nil || n.hasOldState() || n.task != nil {
		return
	}
	name := store.SnapshotsOf(n.storage).Dir + "/" + snapshot.BeforeTrialName
	n.kill()
	if own := n.kept; !own.isPartial && own.Foreign == nil && !recordsRestore(n.disk, "") {
		var file bytes.Buffer
		w, err := backup.NewWriter(&file, nil)
		must(errors.Join(err, json.NewEncoder(w).Encode(own), w.Close(), n.disk.Put(name, file.Bytes())))
		n.kept = &machineSnapshot{Index: pick(random, 0, own.Index, own.Index+1, farTrialIndex), isPartial: true}
		n.world.Count("processes that ended amid a trial")
	}
	n.start()
}

// commandsBeforeTrial is commandsIn for a file of any kind. It is 0 unless that is the file of a trial.
func (n *node) commandsBeforeTrial(disk *vfs.Memory, name string) int {
	if path.Base(name) != snapshot.BeforeTrialName {
		return 0
	}
	file, err := disk.Open(name)
	must(err)
	r, _, err := store.CheckedStateIn(file)
	var state machineSnapshot
	if err != nil || json.NewDecoder(r).Decode(&state) != nil {
		return 0
	}
	return n.commandsIn(&state)
}
