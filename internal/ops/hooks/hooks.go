// Package hooks lets package admin tell a node or a host what is no part of their API. Package raft sets the functions.
package hooks

// ExpectRestores tells a *raft.Node or a *raft.Host that operators may restore backups. It warns if a state machine takes none.
var ExpectRestores func(nodeOrHost any)
