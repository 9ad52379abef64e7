package wal

import (
	"encoding/binary"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/wire/crc32c"
)

// batchOf returns a step that appends one entry of size bytes.
func batchOf(index uint64, size int) step {
	return step{batch: Batch{Runs: []Run{newRun(1, index, strings.Repeat("x", size))}}}
}

func rawRun(term, first uint64, bodies ...string) Run {
	r := Run{Term: term, First: first, Count: len(bodies)}
	for _, b := range bodies {
		r.Body = append(r.Body, b...)
	}
	return r
}

// segmentsOf returns the names of all files except the marker.
func segmentsOf(files map[string][]byte) []string {
	names := slices.Sorted(maps.Keys(files))
	return slices.DeleteFunc(names, func(name string) bool { return path.Base(name) == markerName })
}

// allocatedBy returns how many bytes a call allocates, including those that are freed again.
func allocatedBy(call func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	call()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// locatedHead is the head of a batch, and its offset in a file.
type locatedHead struct {
	head
	at int64
}

func (p locatedHead) end() int64 { return p.at + p.length() }

// batches returns where the batches of a file are.
func batches(file []byte) []locatedHead {
	length, err := headerLength(file)
	if err != nil {
		return nil
	}
	salt := binary.BigEndian.Uint64(file[24:])
	var found []locatedHead
	for at := length; at+headBytes <= int64(len(file)); {
		h, ok := decodeHead(file[at:], salt, at)
		if !ok {
			break
		}
		found = append(found, locatedHead{h, at})
		at += h.length()
	}
	return found
}

func headerEnd(file []byte) int64 {
	return align(headerBytes + int64(binary.BigEndian.Uint32(file[92:])))
}

// fixChecksums recomputes the checksums of a file, as far as it can be parsed.
func fixChecksums(file []byte) []byte {
	if len(file) < headerBytes {
		return file
	}
	binary.BigEndian.PutUint32(file[12:], headerChecksum(file[:min(int64(len(file)), headerEnd(file))]))
	previous := binary.BigEndian.Uint32(file[88:])
	for at := headerEnd(file); at+headBytes <= int64(len(file)) && binary.BigEndian.Uint32(file[at:]) == batchMagic; {
		var length int64
		previous, length = fixBatchChecksums(file, at, previous)
		at += length
	}
	return file
}

// fixBatchChecksums recomputes the checksums of one batch, and returns that of its head.
func fixBatchChecksums(file []byte, at int64, previous uint32) (sum uint32, length int64) {
	get := binary.BigEndian
	b := file[at:]
	h := head{
		number: get.Uint64(b[8:]), syncedThrough: get.Uint64(b[16:]), previous: previous,
		recordsLength: get.Uint32(b[28:]), bodiesLength: get.Uint32(b[32:]),
	}
	if end := headBytes + int64(h.recordsLength); end <= int64(len(b)) {
		fixRunChecksums(b[headBytes:end], b[end:])
		h.recordChecksum = crc32c.Checksum(b[headBytes:end])
	}
	return h.encode(b, get.Uint64(file[24:]), at), h.length()
}

func fixRunChecksums(records, bodies []byte) {
	for len(records) > 0 {
		kind := records[0]
		records = records[1:]
		size := recordBytes(kind, records)
		if size < 0 || size > len(records) {
			return
		}
		if kind == recordRun {
			length := binary.BigEndian.Uint32(records[20:])
			if uint64(length) > uint64(len(bodies)) {
				return
			}
			binary.BigEndian.PutUint32(records[24:], crc32c.Checksum(bodies[:length]))
			bodies = bodies[length:]
		}
		records = records[size:]
	}
}

func openLog(t testing.TB, fs vfs.FS, options Options) *Log {
	t.Helper()
	log, _, err := Open(fs, "log", options)
	require.NoError(t, err)
	return log
}
