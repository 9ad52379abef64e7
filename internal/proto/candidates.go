package raft

import "errors"

// Candidates are the addresses at which a replica expects a peer, the best first. Only First must be set.
type Candidates struct{ First, Stated, Configured string }

// OnlyAt returns one candidate for each peer.
func OnlyAt(addresses map[NodeID]string) map[NodeID]Candidates {
	named := make(map[NodeID]Candidates, len(addresses))
	for id, address := range addresses {
		named[id] = Candidates{First: address}
	}
	return named
}

// IsRefusalOfOneGroup reports whether a call has failed although it has reached a process with the wanted ID.
func IsRefusalOfOneGroup(err error) bool {
	_, isRefusal := AsRemoteError(err)
	return isRefusal && !errors.Is(err, ErrWrongNode) && !errors.Is(err, ErrWrongCluster)
}
