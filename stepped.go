package raft

import "github.com/raft/raft/internal/stepped"

// Package rafttest runs replicas with the settings that a Node would give them.
func init() {
	stepped.Convert = func(config Config, sm StateMachine) stepped.Settings {
		config = config.withDefaults()
		machine := funcsOf(sm)
		return stepped.Settings{Replica: config.replicaSettings(machine, false), Machine: machine, SegmentBytes: int64(config.SegmentBytes)}
	}
}
