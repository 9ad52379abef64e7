package kvstore_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

const (
	volumeBytes = 8 << 20
	bulkBytes   = 16 << 10 // of each value that makes the state large
)

// TestProcessesOutliveFullDisks gives each process a file system of 8 MiB. First another program fills these, and
// then the state does. No process may end by itself, and no acknowledged write may be lost.
func TestProcessesOutliveFullDisks(t *testing.T) {
	testenv.FullOnly(t, "fills the disks of real processes")
	if process.Task() == "" {
		process.Rerun(t, syscall.CLONE_NEWNS, build(t))
		return
	}
	c := newCluster(t, process.Task())
	for _, m := range c.members {
		require.NoError(t, os.Mkdir(m.dir, 0o700))
		mount(t, m.dir, 0, volumeBytes)
		t.Cleanup(func() { require.NoError(t, syscall.Unmount(m.dir, syscall.MNT_DETACH)) })
	}
	c.start(c.members...)
	b := &bulk{cluster: c, versions: map[int]int{}}
	const keys = volumeBytes * 27 / 100 / bulkBytes
	for i := range 2 * volumeBytes / bulkBytes {
		require.True(t, b.put(i%keys), "a steady state of 27 %% is refused at write %d", i)
	}

	c.startLoad(loadOptions{})
	first, _ := c.awaitLeader()
	fill(t, first)
	for key := range keys {
		require.True(t, b.put(key), "one full disk refuses a write")
	}
	c.awaitWrites(200)

	c.await("a refusal", func() bool {
		fill(t, c.members...) // the nodes free what they can
		return !b.put(0)
	})
	c.load.halt()
	check := func() {
		t.Helper()
		leader, _ := c.awaitLeader()
		c.check(leader)
		b.check(leader)
	}
	check()
	kill(c.members...)
	fill(t, c.members...)
	c.start(c.members...)
	check()

	for _, m := range c.members {
		require.NoError(t, os.Remove(fillerOf(m)))
	}
	c.await("a write", func() bool { return b.put(0) })
	c.awaitCatchUp()
	for key := keys; b.put(key); key++ {
		require.Less(t, key*bulkBytes, volumeBytes, "no write is refused")
	}
	t.Logf("writes are refused at a state of %d %% of the disk", 100*len(b.versions)*bulkBytes/volumeBytes)
	require.Greater(t, len(b.versions)*bulkBytes, volumeBytes/3)
	check()

	for _, m := range c.members {
		mount(t, m.dir, syscall.MS_REMOUNT, 4*volumeBytes)
	}
	c.await("a write", func() bool { return b.put(0) })
	for key := range volumeBytes / bulkBytes {
		require.True(t, b.put(key), "the larger disks refuse a write")
	}
	c.awaitCatchUp()
	kill(c.members...)
	c.start(c.members...)
	check()
	t.Log(c.load.summary())
}

func mount(t *testing.T, dir string, flags uintptr, bytes int) {
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", flags, fmt.Sprint("size=", bytes)))
}

func fillerOf(m *member) string { return filepath.Join(m.dir, "filler") }

// fill takes all free space of the members' file systems.
func fill(t *testing.T, members ...*member) {
	for _, m := range members {
		file, err := os.OpenFile(fillerOf(m), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		require.NoError(t, err)
		_, err = file.Write(make([]byte, volumeBytes))
		require.ErrorIs(t, errors.Join(err, file.Close()), syscall.ENOSPC)
	}
}

// bulk writes large values, one at a time.
type bulk struct {
	*cluster
	versions map[int]int // of each key, as last acknowledged
}

func bulkValue(version int) string { return fmt.Sprintf("%0*d", bulkBytes, version) }

// put gives a key its next version, and reports whether the disks had room. It repeats a request after any other
// failure. If a refusal follows an unknown outcome, either version may be there.
func (b *bulk) put(key int) (isWritten bool) {
	b.t.Helper()
	b.await("an outcome", func() bool {
		r, err := b.curl.send(b.members[key%len(b.members)].http, "PUT", fmt.Sprint("/kv/bulk", key), bulkValue(b.versions[key]+1), nil)
		require.NoError(b.t, err)
		isWritten = r.code == http.StatusOK
		return isWritten || r.code == http.StatusServiceUnavailable && diskFull.MatchString(r.body)
	})
	if isWritten {
		b.versions[key]++
	}
	return isWritten
}

// check requires that a node serves the acknowledged version of each key, or the one that was tried after it.
func (b *bulk) check(m *member) {
	b.t.Helper()
	for key, version := range b.versions {
		r := b.do(m, "GET", fmt.Sprint("/kv/bulk", key), "")
		require.True(b.t, r.body == bulkValue(version) || r.body == bulkValue(version+1), "key %d lacks version %d", key, version)
	}
}

// diskFull matches ErrDiskFull at the beginning of an error, from the node itself or from its leader.
var diskFull = regexp.MustCompile(`"error":"raft: (peer \w+ answered: )?disk full`)
