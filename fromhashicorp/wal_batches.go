package fromhashicorp

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft-wal/segment"
)

// A file of raft-wal has a header, and then frames that are padded to whole words. The first word of a frame has its
// type in the lower half, and its length in the upper half. One write adds one batch: frames with entries, perhaps
// an index, and a commit frame. That has a checksum of the batch in place of a length. The first batch includes the
// file's header. Zeros follow the last one.
const (
	wordBytes      = 8
	walHeaderBytes = 32
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// walBatch is a series of frames that ends with a commit frame.
type walBatch struct {
	end      int
	entries  uint64
	isIntact bool
}

func frameAt(file []byte, offset int) (kind, value uint32) {
	return binary.LittleEndian.Uint32(file[offset:]), binary.LittleEndian.Uint32(file[offset+4:])
}

// batchAt reads the batch at an offset. It reports false if no frames lead from there to a commit frame.
func batchAt(file []byte, start int) (b walBatch, ok bool) {
	for at := max(start, walHeaderBytes); at+wordBytes <= len(file); {
		kind, value := frameAt(file, at)
		switch {
		case kind == uint32(segment.FrameCommit):
			b.end, b.isIntact = at+wordBytes, at > start && value == crc32.Checksum(file[start:at], castagnoli)
			return b, true
		case uint64(value) > uint64(len(file)-at):
			return walBatch{}, false
		case kind == uint32(segment.FrameEntry):
			b.entries++
		case kind != uint32(segment.FrameIndex):
			return walBatch{}, false
		}
		at += wordBytes + wholeWords(int(value))
	}
	return walBatch{}, false
}

func wholeWords(bytes int) int { return (bytes + wordBytes - 1) &^ (wordBytes - 1) }

// intactBytes returns where the intact batches at the start of a file end.
func intactBytes(file []byte) (end int) {
	for b, _ := batchAt(file, 0); b.isIntact; b, _ = batchAt(file, end) {
		end = b.end
	}
	return end
}

// isTornWrite reports whether an interrupted write explains the bytes from start on, where no intact batch begins.
// A write begins only once the one before it is durable. So no intact batch follows a torn one.
func isTornWrite(file []byte, start int) bool {
	end := min(wholeWords(len(bytes.TrimRight(file, "\x00"))), len(file)&^(wordBytes-1))
	for at := start + wordBytes; at < end; at += wordBytes {
		if b, _ := batchAt(file, at); b.isIntact {
			return false
		}
	}
	return end <= max(start, walHeaderBytes) || !isWholeBatch(file, start, end)
}

// isWholeBatch reports whether some bytes look like a batch that was written in full, and has one damaged field.
// A torn write has zeros in place of its missing sectors. What later writes have left of one lacks its first frame.
func isWholeBatch(file []byte, start, end int) bool {
	first := max(start, walHeaderBytes)
	for word := range slices.Chunk(file[first:end], wordBytes) {
		if binary.LittleEndian.Uint64(word) == 0 {
			return false
		}
	}
	firstKind, length := frameAt(file, first)
	_, hasLength := batchAt(file, first+wordBytes+wholeWords(int(min(length, segment.MaxEntrySize))))
	lastKind, checksum := frameAt(file, end-wordBytes)
	hasChecksum := checksum == crc32.Checksum(file[start:end-wordBytes], castagnoli)
	return (firstKind == uint32(segment.FrameEntry) || hasLength) && (lastKind == uint32(segment.FrameCommit) && checksum != 0 || hasChecksum)
}
