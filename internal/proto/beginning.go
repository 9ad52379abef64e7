package raft

// Beginning says how a node comes to its place in a cluster, and what it does if it has none.
type Beginning uint8

const (
	// AsMember is a node without Config.Join. It bootstraps a cluster with its Peers or has a log, and stops once it is removed.
	AsMember Beginning = iota
	// AsEarlierWaiter is such a node that began with ByWaiting. A call of Node.Found may be repeated on it.
	AsEarlierWaiter
	// ByWaiting is a node with Join and without Peers. It waits to be added, even if it was removed or has lost its data.
	ByWaiting
	// ByInvitation is ByWaiting for a node that runs only because a leader has asked for it. It stops if that addition fails.
	ByInvitation
	// ByAsking is a node with Join and Peers. It asks them to add it.
	ByAsking
)

// BeginningOf returns that of a node with or without Config.Join and Config.Peers.
func BeginningOf(join, hasPeers bool) Beginning {
	switch {
	case !join:
		return AsMember
	case hasPeers:
		return ByAsking
	default:
		return ByWaiting
	}
}

// Joins reports whether the node has Config.Join.
func (b Beginning) Joins() bool { return b >= ByWaiting }
