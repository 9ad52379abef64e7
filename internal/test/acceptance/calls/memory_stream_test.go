package calls_test

import (
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Append streams over the network in memory, and the end of its transports.

// memoryEntries returns one entry of size zeros, which must be 64 KiB or more. The zeros are never written, so
// even a huge entry is cheap.
func memoryEntries(size int) raft.Entries {
	header := []byte{0x93, 1, 1, 0x91, 0x92, byte(raft.EntryCommand), 0xc6}
	header = binary.BigEndian.AppendUint32(header, uint32(size))
	raw := make([]byte, len(header)+size)
	copy(raw, header)
	entries, err := raft.ParseEntries(1, raw)
	if err != nil {
		panic(err)
	}
	return entries
}

func TestMemoryDelayReordersCallsAndNotStreams(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Delay("", "", time.Millisecond, 100*time.Millisecond)
		stream := rig.stream("a", "b")
		var calls []<-chan error
		for term := raft.Term(1); term <= 50; term++ {
			stream.sendTerms(t, term, term)
			calls = append(calls, rig.goHeartbeat("a", "b", term))
		}
		for _, result := range calls {
			require.NoError(t, <-result)
		}
		time.Sleep(time.Second)
		require.Equal(t, memoryTerms(1, 50), rig.handlers["b"].terms())
		require.Equal(t, memoryTerms(1, 50), stream.answered())
		var heartbeats []raft.Term
		for _, request := range rig.handlers["b"].requests() {
			if heartbeat, ok := request.(*raft.Heartbeat); ok {
				heartbeats = append(heartbeats, heartbeat.Term)
			}
		}
		require.Len(t, heartbeats, 50)
		require.False(t, slices.IsSorted(heartbeats))
	}, "a", "b")
}

func TestMemoryBandwidthChangesForBacklog(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Bandwidth("", "", 1000)
		stream := rig.stream("a", "b")
		for range 3 {
			require.True(t, stream.Send(&raft.AppendEntries{Entries: memoryEntries(1 << 20)}))
		}
		time.Sleep(time.Minute)
		rig.Bandwidth("a", "b", 1<<20)
		time.Sleep(950 * time.Millisecond)
		require.Len(t, stream.answered(), 1, "what had been transmitted counts")
		rig.Heal()
		require.Len(t, stream.answered(), 3)
	}, "a", "b")
}

func TestMemoryCloseOfSender(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Hold("a", "b")
		held := rig.goHeartbeat("a", "b", 1)
		stream := rig.stream("a", "b")
		stream.sendTerms(t, 1, 2)
		require.NoError(t, rig.transports["a"].Close())
		err := <-held
		require.ErrorContains(t, err, "closed")
		require.NotErrorIs(t, err, raft.ErrUnreachable, "it may still arrive")
		require.ErrorContains(t, stream.broken(), "closed")

		for name, call := range memoryCalls {
			_, err := call(t.Context(), rig.transports["a"], "b")
			require.ErrorIs(t, err, raft.ErrUnreachable, name)
		}
		late := rig.stream("a", "b")
		require.False(t, late.Send(&raft.AppendEntries{}))
		require.NoError(t, late.broken())
		late.Close()

		rig.Release("a", "b")
		synctest.Wait()
		require.Len(t, rig.handlers["b"].requests(), 3, "what was under way arrives late")
		require.Empty(t, stream.answered())
	}, "a", "b")
}
