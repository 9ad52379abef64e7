package main

import (
	"fmt"
	"net/http"

	"github.com/raft/raft"
)

// A witness votes and keeps the log, but applies nothing. It never leads for clients, so it redirects writes
// like any follower. Its store stays empty, and raft refuses to read from it.

// machineFor returns the state machine of a node, which is nil for a witness.
func machineFor(config raft.Config, s *store) raft.StateMachine {
	if config.Witness {
		return nil
	}
	return s
}

// redirectRead sends a reader from a witness to the leader, which is a data member that is known to run.
func (a *api) redirectRead(w http.ResponseWriter, r *http.Request) {
	s := a.node.Status()
	notLeader := &raft.NotLeaderError{Leader: s.Leader, Address: s.LeaderAddress}
	a.fail(w, r, fmt.Errorf("%s is a witness, and has no keys and values: ask another node: %w", s.ID, notLeader))
}
