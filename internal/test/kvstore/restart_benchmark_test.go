package kvstore_test

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
)

const restartKeys = 1_000_000

// BenchmarkRestart measures the time from the start of a process until it serves one of 1,000,000 keys. It compares
// that with decoding the same keys from a plain file without checksums. The two alternate, and it reports medians.
func BenchmarkRestart(b *testing.B) {
	program, plain := build(b), filepath.Join(b.TempDir(), "plain")
	m := &member{id: "a", raft: process.Address(b), http: process.Address(b), dir: filepath.Join(b.TempDir(), "data")}
	state := largeState(b)
	var backup bytes.Buffer
	require.NoError(b, os.WriteFile(plain, state, 0o600))
	require.NoError(b, raft.WriteBackup(&backup, raft.EntryID{Index: 1, Term: 1}, bytes.NewReader(state)))
	require.NoError(b, raft.RestoreBackup(&backup, m.dir, raft.Member{ID: m.id, Address: m.raft}))

	var ofNode, ofFile []time.Duration
	for b.Loop() {
		began := time.Now()
		p := process.Start(b, exec.Command(program, "-id", "a", "-peers", peersOf([]*member{m}), "-data", m.dir))
		for ; ; time.Sleep(time.Millisecond) {
			if r, _ := new(client).send(m.http, "GET", "/kv/key-000000000000", "", nil); r.code == http.StatusOK {
				break
			}
			require.Less(b, time.Since(began), waitTimeout)
		}
		ofNode = append(ofNode, time.Since(began))
		p.Stop()
		ofFile = append(ofFile, timeOfDecoding(b, plain))
	}
	node, file := median(ofNode), median(ofFile)
	b.ReportMetric(node.Seconds()*1000, "node-ms")
	b.ReportMetric(file.Seconds()*1000, "file-ms")
	b.ReportMetric(float64(node)/float64(file), "node/file")
	b.ReportMetric(0, "ns/op") // it would mix both measurements
}

// largeState returns a snapshot of the store with keys of 16 bytes and values of 64.
func largeState(b *testing.B) []byte {
	var state bytes.Buffer
	e := msgpack.NewEncoder(&state)
	err := e.EncodeMapLen(restartKeys)
	for i := range restartKeys {
		err = errors.Join(err, e.EncodeBytes(fmt.Appendf(nil, "key-%012d", i)), e.EncodeBytes(fmt.Appendf(nil, "%064d", i)))
	}
	require.NoError(b, err)
	return state.Bytes()
}

func timeOfDecoding(b *testing.B, name string) time.Duration {
	runtime.GC()
	began := time.Now()
	file, err := os.Open(name)
	require.NoError(b, err)
	defer file.Close()
	d, values := msgpack.NewDecoder(bufio.NewReaderSize(file, 64<<10)), map[string][]byte{}
	count, err := d.DecodeMapLen()
	for ; count > 0 && err == nil; count-- {
		var key string
		if key, err = d.DecodeString(); err == nil {
			values[key], err = d.DecodeBytes()
		}
	}
	require.NoError(b, err)
	require.Len(b, values, restartKeys)
	return time.Since(began)
}

func median(took []time.Duration) time.Duration {
	slices.Sort(took)
	return took[len(took)/2]
}
