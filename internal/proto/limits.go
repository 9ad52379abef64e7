package raft

// The longest names, in bytes.
const (
	MaxIDBytes      = 128
	MaxNameBytes    = 256
	MaxAddressBytes = 1024
)

// MaxWindow is the largest MaxInflightMessages.
const MaxWindow = 1 << 16
