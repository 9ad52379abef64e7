package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

const (
	volumeBytes = 8 << 20
	bulkBytes   = 16 << 10 // of each value that makes the state large

	// hasNamespaces is the environment variable of a test binary that runInNamespaces has started.
	hasNamespaces = "KV_STORE_HAS_NAMESPACES"
)

// TestProcessesOutliveFullDisks gives each process a file system of 8 MiB. First another program fills these, and
// then the state does. No process may end by itself, and no acknowledged write may be lost.
func TestProcessesOutliveFullDisks(t *testing.T) {
	skipUnlessRequested(t)
	if os.Getenv(hasNamespaces) == "" {
		runInNamespaces(t, syscall.CLONE_NEWNS)
		return
	}
	c := startOnSmallDisks(t)
	b := &bulk{t: t, processes: c, http: client(t), versions: map[int]int{}}
	const keys = volumeBytes * 27 / 100 / bulkBytes
	for i := range 2 * volumeBytes / bulkBytes {
		require.True(t, b.put(i%keys), "a steady state of 27 %% is refused at write %d", i)
	}

	load := startLoad(t, c.members)
	first, _ := awaitLeader(t, c.members)
	c.fill(t, first)
	for key := range keys {
		require.True(t, b.put(key), "one full disk refuses a write")
	}
	load.awaitWrites(t, c, 200, c.members...)

	c.await(t, "a refusal", func() bool {
		c.fill(t, c.members...) // the nodes free what they can
		return !b.put(0)
	}, c.members...)
	load.end(t)
	check := func() {
		t.Helper()
		leader, _ := awaitLeader(t, c.members)
		load.check(t, leader.http)
		b.check(leader)
	}
	check()
	c.kill(c.members...)
	c.fill(t, c.members...)
	c.start(t, c.members...)
	check()

	for _, m := range c.members {
		require.NoError(t, os.Remove(c.fillerOf(m)))
	}
	c.await(t, "a write", func() bool { return b.put(0) }, c.members...)
	c.awaitEqual(t)
	for key := keys; b.put(key); key++ {
		require.Less(t, key*bulkBytes, volumeBytes, "no write is refused")
	}
	t.Logf("writes are refused at a state of %d %% of the disk", 100*len(b.versions)*bulkBytes/volumeBytes)
	require.Greater(t, len(b.versions)*bulkBytes, volumeBytes/3)
	check()

	for _, m := range c.members {
		mount(t, c.dataOf(m), syscall.MS_REMOUNT, 4*volumeBytes)
	}
	c.await(t, "a write", func() bool { return b.put(0) }, c.members...)
	for key := range volumeBytes / bulkBytes {
		require.True(t, b.put(key), "the larger disks refuse a write")
	}
	c.awaitEqual(t)
	c.kill(c.members...)
	c.start(t, c.members...)
	check()
	t.Log(load.summary())
}

// runInNamespaces runs the calling test in a process that is root in namespaces of its own, such as one for mounts.
func runInNamespaces(t *testing.T, kinds uintptr, flags ...string) {
	child := exec.Command(os.Args[0], append(flags, "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=5m")...)
	child.Env = append(os.Environ(), hasNamespaces+"=1")
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | kinds,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
	}
	output, err := child.CombinedOutput()
	require.NotEmpty(t, output, "this test needs user namespaces: %v", err)
	t.Logf("%s", output)
	require.NoError(t, err)
	require.Contains(t, string(output), "--- PASS: "+t.Name())
}

func mount(t *testing.T, dir string, flags uintptr, bytes int) {
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", flags, fmt.Sprint("size=", bytes)))
}

// startOnSmallDisks starts three processes, each with a file system as its data directory.
func startOnSmallDisks(t *testing.T) *processes {
	c := &processes{peers: freePeers(t), dir: t.TempDir(), running: map[raft.NodeID]*process{}}
	o, err := parseFlags([]string{"-peers", c.peers}, io.Discard)
	require.NoError(t, err)
	c.members = o.members
	for _, m := range c.members {
		require.NoError(t, os.Mkdir(c.dataOf(m), 0o700))
		mount(t, c.dataOf(m), 0, volumeBytes)
		t.Cleanup(func() { require.NoError(t, syscall.Unmount(c.dataOf(m), syscall.MNT_DETACH)) })
	}
	c.start(t, c.members...)
	return c
}

func (c *processes) fillerOf(m member) string { return filepath.Join(c.dataOf(m), "filler") }

// fill takes all free space of the members' file systems.
func (c *processes) fill(t *testing.T, members ...member) {
	for _, m := range members {
		file, err := os.OpenFile(c.fillerOf(m), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		require.NoError(t, err)
		_, err = file.Write(make([]byte, volumeBytes))
		require.ErrorIs(t, errors.Join(err, file.Close()), syscall.ENOSPC)
	}
}

// bulk writes large values, one at a time.
type bulk struct {
	*processes
	t        *testing.T
	http     *http.Client
	versions map[int]int // of each key, as last acknowledged
}

func bulkValue(version int) string { return fmt.Sprintf("%0*d", bulkBytes, version) }

// put gives a key its next version, and reports whether the disks had room. It repeats a request after any other
// failure. If a refusal follows an unknown outcome, either version may be there.
func (b *bulk) put(key int) (isWritten bool) {
	b.t.Helper()
	b.await(b.t, "an outcome", func() bool {
		r, err := try(b.http, b.members[key%len(b.members)].http, "PUT", fmt.Sprint("/kv/bulk", key), bulkValue(b.versions[key]+1))
		require.NoError(b.t, err)
		isWritten = r.code == http.StatusOK
		return isWritten || r.code == http.StatusServiceUnavailable && strings.Contains(r.body, raft.ErrDiskFull.Error())
	}, b.members...)
	if isWritten {
		b.versions[key]++
	}
	return isWritten
}

// check requires that a node serves the acknowledged version of each key, or the one that was tried after it.
func (b *bulk) check(m member) {
	b.t.Helper()
	for key, version := range b.versions {
		r := do(b.t, b.http, m.http, "GET", fmt.Sprint("/kv/bulk", key), "")
		require.True(b.t, r.body == bulkValue(version) || r.body == bulkValue(version+1), "key %d lacks version %d", key, version)
	}
}
