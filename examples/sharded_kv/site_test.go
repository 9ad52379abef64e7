package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
)

const settleTimeout = 2 * time.Minute

// plain is for hosts without TLS and without a token.
var plain = newClient(nil, "")

var send = plain.send

// site is hosts in processes of their own. Their IDs are letters, so a string names several.
type site struct {
	*testing.T
	dir     string
	at      map[string]string // the Raft address of each host, and its HTTP address under the ID with "-http"
	running map[string]*process.Process
	program string   // of the hosts that start from now on; empty: this one
	flags   []string // of each host
	keys    []string // whose writes were acknowledged
	raftctl string
}

func newSite(t *testing.T) *site {
	s := &site{T: t, dir: t.TempDir(), at: map[string]string{}, running: map[string]*process.Process{}}
	for id := range strings.SplitSeq("abcdefg", "") {
		s.at[id], s.at[id+"-http"] = process.Address(t), process.Address(t)
	}
	return s
}

func (s *site) web(id string) string { return s.at[id+"-http"] }

func (s *site) webs(ids string) (addresses []string) {
	for id := range strings.SplitSeq(ids, "") {
		addresses = append(addresses, s.web(id))
	}
	return addresses
}

func (s *site) start(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		args := append([]string{"-id", id, "-dir", filepath.Join(s.dir, id), "-raft", s.at[id], "-http", s.web(id),
			"-founders", fmt.Sprintf("a=%s, b=%s, c=%s", s.at["a"], s.at["b"], s.at["c"])}, s.flags...)
		command := process.Self(s, "run main", args...)
		if s.program != "" {
			command = exec.Command(s.program, args...)
		}
		s.running[id] = process.Start(s, command)
	}
}

func (s *site) stop(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		s.running[id].Stop()
		delete(s.running, id)
	}
}

func (s *site) kill(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		process.Kill(s.running[id])
		delete(s.running, id)
	}
}

func (s *site) wipe(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		require.NoError(s, os.RemoveAll(filepath.Join(s.dir, id)))
	}
}

// underLoad records the keys that clients write through some hosts during a job.
func (s *site) underLoad(ids string, job func()) {
	writers := startLoad(s.Context(), plain, s.webs(ids))
	defer writers.stop()
	job()
	written := writers.stop()
	require.NotEmpty(s, written)
	s.keys = append(s.keys, written...)
}

// eachKey calls do for all keys, several at a time.
func (s *site) eachKey(do func(key string) error) {
	var working sync.WaitGroup
	for worker := range clients {
		working.Go(func() {
			for i := worker; i < len(s.keys) && assert.NoError(s, do(s.keys[i])); i += clients {
			}
		})
	}
	working.Wait()
	require.False(s, s.Failed())
}

// verify requires that some hosts serve all keys.
func (s *site) verify(ids string) {
	for _, address := range s.webs(ids) {
		s.eachKey(func(key string) error { return verify(s.Context(), plain, address, []string{key}) })
	}
}

// overviewAt returns the zero value while a host does not answer.
func overviewAt(address string) (o raft.HostOverview) {
	_ = json.Unmarshal(send(context.Background(), address, request{method: "GET", path: "/raft/groups"}).body, &o)
	return o
}

// awaitSettled waits until these hosts are ready, and share all replicas.
func (s *site) awaitSettled(ids string) {
	s.Helper()
	require.EventuallyWithT(s, func(t *assert.CollectT) {
		all := 0
		for _, address := range s.webs(ids) {
			o := overviewAt(address)
			require.Greater(t, len(o.Groups), defaultGroups/2)
			require.Equal(t, raft.GroupHealthy, o.Groups[0].State, "%s: %+v", o.Status.ID, o.Groups[0])
			require.NoError(t, o.Readiness.Err())
			all += len(o.Groups)
		}
		require.Equal(t, (defaultGroups-1)*replicas+len(ids), all)
	}, settleTimeout, 100*time.Millisecond)
}
