//go:build !race

package sockets

// RaceDetection reports whether the race detector is enabled.
const RaceDetection = false
