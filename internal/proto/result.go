package raft

// Result mirrors the type of that name in package raft, which documents it.
type Result struct {
	Index    Index
	Term     Term
	Response []byte
	Value    any
}
