package wal

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/wire/crc32c"
)

// rewrite makes the golden tests write their files under testdata.
var rewrite = flag.Bool("rewrite", false, "write the files under testdata anew")

const goldenFormat = "testdata/golden/format.txt"

// checkGolden compares lines with those of a file.
func checkGolden(t *testing.T, name string, lines []string) {
	if *rewrite {
		require.NoError(t, os.MkdirAll(path.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	}
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, strings.Split(strings.TrimSuffix(string(text), "\n"), "\n"), lines)
}

// allRecords returns every kind of record. No real batch has them all, because a seal is always alone.
func allRecords() records {
	return records{
		state: []byte("state"), truncate: true, last: 0x0102030405060708,
		runs:   []runRecord{{0x11, 0x12, 0x13, 0x14, 0x15}, {0x21, 0x22, 0x23, 0x24, 0x25}},
		commit: 0x31, compact: Position{0x41, 0x42}, seal: true,
	}
}

// The bytes of a file never change within a format version.
func TestGoldenFormat(t *testing.T) {
	repeated := summary{state: []byte("a state"), commit: 0x51, compacted: Position{0x49, 0x48}, last: Position{0x52, 0x50}}
	h := header{number: 0x61, salt: 0x0102030405060708, size: 0x7000, firstBatch: 0x62, previous: 0x63, base: base{summary: repeated}}
	empty := h
	empty.base.state = []byte{}
	none := h
	none.base.state = nil
	r := allRecords()
	b := r.appendTo(make([]byte, headBytes))
	head{
		number: 0x71, syncedThrough: 0x70, previous: 0x72,
		recordsLength: uint32(len(b) - headBytes), bodiesLength: 0x38, recordChecksum: crc32c.Checksum(b[headBytes:]),
	}.encode(b, h.salt, 0x78)
	checkGolden(t, goldenFormat, []string{
		fmt.Sprintf("header: %x", h.encode()),
		fmt.Sprintf("header with an empty state: %x", empty.encode()),
		fmt.Sprintf("header without a state: %x", none.encode()),
		fmt.Sprintf("batch: %x", b),
	})

	for _, h := range []header{h, empty, none} {
		got, err := decodeHeader(h.encode())
		require.NoError(t, err)
		require.Equal(t, h, got)
	}
	var decoded records
	require.NoError(t, decoded.decode(b[headBytes:]))
	require.Equal(t, r, decoded)
	got, ok := decodeHead(b, h.salt, 0x78)
	require.True(t, ok)
	require.Equal(t, uint64(0x71), got.number)
	for _, wrong := range []struct {
		salt   uint64
		offset int64
	}{{h.salt + 1, 0x78}, {h.salt, 0x80}} {
		_, ok = decodeHead(b, wrong.salt, wrong.offset)
		require.False(t, ok, "a batch is valid only where it was written")
	}
}

// TestGoldenLogs reads stored logs of version 1, and checks that the same steps write the same bytes.
func TestGoldenLogs(t *testing.T) {
	checkGoldenLog(t, "testdata/golden/log", newFixture(t, "golden", 30, true, 0))
	checkGoldenLog(t, "testdata/golden/anew", newRestarted(t, true))
}

// checkGoldenLog compares a log with the files in dir, and their contents with dir.txt.
func checkGoldenLog(t *testing.T, dir string, s *fixture) {
	log, contents, err := Open(goldenDisk(t, dir, s.files), "log", inline(1<<10))
	require.NoError(t, err)
	got, err := observe(log, contents, 100)
	require.NoError(t, err)
	checkGolden(t, dir+".txt", append([]string{got.String()}, got.entryLines()...))
	require.NoError(t, log.Close())
}

// goldenDisk returns a disk with the files in dir, which must equal files.
func goldenDisk(t *testing.T, dir string, files map[string][]byte) *vfs.Memory {
	if *rewrite {
		require.NoError(t, os.RemoveAll(dir))
		require.NoError(t, os.MkdirAll(dir, 0o755))
		for name, content := range files {
			require.NoError(t, os.WriteFile(path.Join(dir, path.Base(name)), content, 0o644))
		}
	}
	disk := vfs.NewMemory()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Greater(t, len(entries), 2)
	for _, entry := range entries {
		content, err := os.ReadFile(path.Join(dir, entry.Name()))
		require.NoError(t, err)
		require.NoError(t, disk.Put("log/"+entry.Name(), content))
	}
	require.Equal(t, slices.Sorted(maps.Keys(files)), slices.Sorted(maps.Keys(disk.Files())))
	for name, content := range disk.Files() {
		require.Equal(t, content, files[name], name)
	}
	return disk
}

func (w *model) entryLines() (lines []string) {
	for i, e := range w.entries {
		lines = append(lines, fmt.Sprintf("%d of term %d: %s", w.compacted.Index+1+uint64(i), e.term, e.body))
	}
	return lines
}
