package main

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// slowAnswers holds back each answer for a while, as a network may.
type slowAnswers struct {
	*raft.InmemTransport
	isSlow, isCut atomic.Bool
}

const answerTime = 300 * time.Millisecond

func (s *slowAnswers) AppendEntries(id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if s.isCut.Load() {
		return io.ErrClosedPipe
	}
	err := s.InmemTransport.AppendEntries(id, to, request, response)
	if s.isSlow.Load() {
		time.Sleep(answerTime)
	}
	return err
}

func (*slowAnswers) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// No message leaves after the read has begun, so no follower can have confirmed anything since. If this fails after an
// update of hashicorp/raft, its reads may be compared without a barrier.
func TestVerifyLeaderCountsAnswersFromBeforeTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var members raft.Configuration
		var links [2]slowAnswers
		for i, id := range []string{"a", "b"} {
			_, links[i].InmemTransport = raft.NewInmemTransport(raft.ServerAddress(id))
			members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
		}
		var nodes [2]*raft.Raft
		for i, m := range members.Servers {
			links[1-i].Connect(m.Address, links[i].InmemTransport)
			config, log := raft.DefaultConfig(), raft.NewInmemStore()
			config.LocalID, config.LogOutput = m.ID, io.Discard
			var err error
			nodes[i], err = raft.NewRaft(config, hashicorpMachine{new(machine)}, log, log, raft.NewInmemSnapshotStore(), &links[i])
			require.NoError(t, err)
			defer func() { require.NoError(t, nodes[i].Shutdown().Error()) }()
		}
		require.NoError(t, nodes[0].BootstrapCluster(members).Error())
		require.True(t, <-nodes[0].LeaderCh())
		require.NoError(t, nodes[0].Barrier(0).Error())

		links[0].isSlow.Store(true)
		time.Sleep(answerTime * 3 / 4) // longer than the pause between two heartbeats
		links[0].isCut.Store(true)
		require.NoError(t, nodes[0].VerifyLeader().Error())
		require.Error(t, nodes[0].Barrier(0).Error())
		time.Sleep(time.Minute) // the calls under way end before the bubble does
	})
}
