package raft

import "bytes"

// What only the stored data of earlier releases needs.

// withoutRecoveredMark drops the nil that releases up to 0.4.0 put before the hard state of a recovered cluster.
func withoutRecoveredMark(data []byte) []byte { return bytes.TrimPrefix(data, []byte{0xc0}) }
