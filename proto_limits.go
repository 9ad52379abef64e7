package raft

// The longest names, in bytes.
const (
	maxIDBytes      = 128
	maxNameBytes    = 256
	maxAddressBytes = 1024
)

// maxWindow is the largest MaxInflightMessages.
const maxWindow = 1 << 16
