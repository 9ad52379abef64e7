package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// fuzz decodes arbitrary bytes as a message of the kind of m.
func fuzz(f *testing.F, m anyMessage) {
	for _, g := range golden() {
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

func FuzzVoteRequest(f *testing.F) { fuzz(f, &VoteRequest{}) }

func FuzzVoteResponse(f *testing.F) { fuzz(f, &VoteResponse{}) }

func FuzzHeartbeat(f *testing.F) { fuzz(f, &Heartbeat{}) }

func FuzzHeartbeatResponse(f *testing.F) { fuzz(f, &HeartbeatResponse{}) }

func FuzzAppendEntries(f *testing.F) { fuzz(f, &AppendEntries{}) }

func FuzzAppendResponse(f *testing.F) { fuzz(f, &AppendResponse{}) }

func FuzzInstallSnapshot(f *testing.F) { fuzz(f, &InstallSnapshot{}) }

func FuzzSnapshotResponse(f *testing.F) { fuzz(f, &SnapshotResponse{}) }

func FuzzTimeoutNow(f *testing.F) { fuzz(f, &TimeoutNow{}) }

func FuzzTimeoutNowResponse(f *testing.F) { fuzz(f, &TimeoutNowResponse{}) }

func FuzzForwardRequest(f *testing.F) { fuzz(f, &ForwardRequest{}) }

func FuzzForwardResponse(f *testing.F) { fuzz(f, &ForwardResponse{}) }
