package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// fuzzMessage decodes arbitrary bytes as a message of the kind of m.
func fuzzMessage(f *testing.F, m anyMessage) {
	for _, g := range goldenMessages() {
		if nameOf(g) == nameOf(m) {
			f.Add(testenv.Encode(f, g))
		}
	}
	f.Add(testenv.Encode(f, minimal(newLike(m))))
	f.Fuzz(func(t *testing.T, data []byte) {
		got := newLike(m)
		if err := got.UnmarshalBinary(data); err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
			return
		}
		requireStable(t, got)
	})
}

func FuzzVoteRequest(f *testing.F) { fuzzMessage(f, &VoteRequest{}) }

func FuzzVoteResponse(f *testing.F) { fuzzMessage(f, &VoteResponse{}) }

func FuzzHeartbeat(f *testing.F) { fuzzMessage(f, &Heartbeat{}) }

func FuzzHeartbeatResponse(f *testing.F) { fuzzMessage(f, &HeartbeatResponse{}) }

func FuzzAppendEntries(f *testing.F) { fuzzMessage(f, &AppendEntries{}) }

func FuzzAppendResponse(f *testing.F) { fuzzMessage(f, &AppendResponse{}) }

func FuzzInstallSnapshot(f *testing.F) { fuzzMessage(f, &InstallSnapshot{}) }

func FuzzSnapshotResponse(f *testing.F) { fuzzMessage(f, &SnapshotResponse{}) }

func FuzzTimeoutNow(f *testing.F) { fuzzMessage(f, &TimeoutNow{}) }

func FuzzTimeoutNowResponse(f *testing.F) { fuzzMessage(f, &TimeoutNowResponse{}) }

func FuzzForwardRequest(f *testing.F) { fuzzMessage(f, &ForwardRequest{}) }

func FuzzForwardResponse(f *testing.F) { fuzzMessage(f, &ForwardResponse{}) }
