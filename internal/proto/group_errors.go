package raft

import "fmt"

// The refusals that only arise where hosts are, in the words of their operators.

// OtherGroupError refuses a request for a group at a node that runs alone.
func OtherGroupError(h Header, at NodeID) error {
	return fmt.Errorf("%w: a request of %s for group %d arrived at %s, which runs without a host", ErrWrongCluster, h.From, h.Group, at)
}

// NoBootstrapError refuses the bootstrap of a group that has existed. oldState is the last command that is left of it, or 0.
func NoBootstrapError(host NodeID, group GroupID, oldState Index) error {
	if oldState > 0 {
		return fmt.Errorf("%w: host %s does not bootstrap group %d, because %s", ErrOtherDisk, host, group, StateWithoutLog(oldState))
	}
	return fmt.Errorf("%w: host %s knows that group %d exists or has existed: have its leader add the host, or use another group number", ErrOtherDisk, host, group)
}

// NotContactedError puts a bootstrap off until the groups of some peers have had their chance.
func NotContactedError(host NodeID, by []NodeID) error {
	return fmt.Errorf("%w: %s has just restarted, and groups on %v have not contacted it yet", ErrNotAccepted, host, by)
}

// UnprovenStateError says why a replica keeps a state that nothing shows to be of its group.
func UnprovenStateError(host NodeID, group GroupID, oldState Index) error {
	return fmt.Errorf("%w: group %d knows of no earlier replica on host %s that had this state, so it may lack it, and %s", ErrOtherDisk, group, host, StateWithoutLog(oldState))
}
