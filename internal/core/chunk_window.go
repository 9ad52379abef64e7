package core

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// chunkWindow holds the bytes that were read for a follower, from the first one that it lacks. They are sent again from
// here, because a view cannot be read twice.
type chunkWindow struct {
	chunks []chunk // in order, without gaps
	readTo uint64  // where they end

	path      Path
	waitsFrom time.Duration // since when the follower has taken nothing of what was sent; valid with isAwaited
	isAwaited bool
}

type chunk struct {
	offset uint64
	data   []byte
	state  chunkState

	// Of its last attempt.
	sentAt, timeout time.Duration
	nextThen        uint64 // the follower had all bytes before this offset
}

type chunkState uint8

const (
	chunkUnsent chunkState = iota
	chunkUnderWay
	chunkEarly // it has arrived before an earlier one, and waits in the follower's memory
)

// add appends bytes that were read.
func (w *chunkWindow) add(data []byte) {
	w.chunks = append(w.chunks, chunk{offset: w.readTo, data: data})
	w.readTo += uint64(len(data))
}

// firstUnsent returns the position of the first chunk that is to be sent, or -1.
func (w *chunkWindow) firstUnsent() int {
	return slices.IndexFunc(w.chunks, func(k chunk) bool { return k.state == chunkUnsent })
}

// roomAt returns how many chunks of a size may be sent from a position on, if no more than bound bytes may be under way.
func (w *chunkWindow) roomAt(position, size, bound int) int {
	allowed := min(w.path.Chunks(size)*size, bound)
	for _, k := range w.chunks[:position] {
		allowed -= len(k.data)
	}
	return max(min(allowed/size, proto.MaxChunks-position), int(proto.BoolToUint(position == 0)))
}

// take marks up to size bytes at a position as sent.
func (w *chunkWindow) take(now time.Duration, position, size int) *chunk {
	if whole := w.chunks[position]; len(whole.data) > size {
		w.chunks[position].data = whole.data[:size:size]
		w.chunks = slices.Insert(w.chunks, position+1, chunk{offset: whole.offset + uint64(size), data: whole.data[size:]})
	}
	if !w.isAwaited {
		w.isAwaited, w.waitsFrom = true, now
	}
	k := &w.chunks[position]
	k.state, k.sentAt, k.nextThen = chunkUnderWay, now, w.chunks[0].offset
	return k
}

// underWay returns the chunk at an offset, or nil unless it waits for its answer.
func (w *chunkWindow) underWay(offset uint64) *chunk {
	for i := range w.chunks {
		if k := &w.chunks[i]; k.offset == offset && k.state == chunkUnderWay {
			return k
		}
	}
	return nil
}

// lose records that a chunk has got no answer.
func (w *chunkWindow) lose(k *chunk) { k.state, w.path.bytes = chunkUnsent, 0 }

// acknowledge records the answer to a chunk, after which the follower has all bytes before next.
func (w *chunkWindow) acknowledge(now time.Duration, k *chunk, next uint64, electionTimeout time.Duration) {
	k.state = chunkEarly
	if next > w.chunks[0].offset {
		w.path.Measure(next-k.nextThen, now-k.sentAt, electionTimeout)
		w.dropBefore(next)
		w.waitsFrom, w.isAwaited = now, slices.ContainsFunc(w.chunks, func(k chunk) bool { return k.state != chunkUnsent })
	}
	if len(w.chunks) > 0 && w.chunks[0].state == chunkEarly { // the follower has not kept it
		w.chunks[0].state = chunkUnsent
	}
}

func (w *chunkWindow) dropBefore(offset uint64) {
	w.chunks = slices.DeleteFunc(w.chunks, func(k chunk) bool { return k.offset+uint64(len(k.data)) <= offset })
	if len(w.chunks) > 0 && w.chunks[0].offset < offset {
		first := w.chunks[0]
		w.chunks[0] = chunk{offset: offset, data: first.data[offset-first.offset:]}
	}
}
