package raft_test

import (
	"bytes"
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

var (
	hosted = flag.Bool("hosted", false, "make each node the replica of a group on its own host")
	small  = flag.Bool("small", false, "keep the small sizes in the full run, whose drivers check their invariants")
)

// isHosted reports whether nodes are replicas on hosts.
func isHosted() bool { return *hosted }

// plainOnly leaves a test out if nodes are hosted.
func plainOnly(t *testing.T, reason string) {
	t.Helper()
	if isHosted() {
		t.Skip("for plain nodes only: " + reason)
	}
}

// runHosted runs the tests of a package again with -hosted, in a process of their own and in their small sizes. The full
// run has all of them. The default run and the race detector have a sample.
func runHosted(t *testing.T) {
	plainOnly(t, "this is the hosted run")
	oneIn := uint32(1)
	if testenv.Brief() {
		oneIn = testenv.Size[uint32](20, 4)
	}
	names := slices.DeleteFunc(strings.Fields(runSelf(t, "-test.list=^Test")), func(name string) bool {
		return crc32.ChecksumIEEE([]byte(name))%oneIn != 0
	})
	require.NotEmpty(t, names)
	runSelf(t, "-hosted", "-small", "-test.run=^("+strings.Join(names, "|")+")$")
}

// runSelf runs the test binary, and returns its output. It ends in time to show where it hangs.
func runSelf(t *testing.T, arguments ...string) string {
	self, err := os.Executable()
	require.NoError(t, err)
	if deadline, ok := t.Deadline(); ok {
		arguments = append(arguments, fmt.Sprint("-test.timeout=", time.Until(deadline)*9/10))
	}
	output, err := exec.CommandContext(t.Context(), self, arguments...).CombinedOutput()
	if err != nil && !bytes.Contains(output, []byte("--- FAIL")) { // a crash is passed on as one, see .ci/retry-race
		fmt.Printf("with %s: %v\n%s", arguments[0], err, output)
		os.Exit(2)
	}
	if err != nil {
		t.Fatalf("with %s:\n%s", arguments[0], output)
	}
	return string(output)
}

// exceptOnHosts returns the cases of a test, for hosted nodes without those that have these keys.
func exceptOnHosts[V any](cases map[string]V, keys ...string) map[string]V {
	cases = maps.Clone(cases)
	maps.DeleteFunc(cases, func(key string, _ V) bool { return isHosted() && slices.Contains(keys, key) })
	return cases
}

// forwardedCallIn returns the call of a node in an intercepted message. A pulse of its host is none.
func forwardedCallIn(message any) (*raft.ForwardRequest, bool) {
	r, ok := message.(*raft.ForwardRequest)
	return r, ok && r.Kind != raft.ForwardPulse
}

// forwardedAnswerIn is forwardedCallIn for the answers.
func forwardedAnswerIn(message any) (*raft.ForwardResponse, bool) {
	r, ok := message.(*raft.ForwardResponse)
	return r, ok && new(proto.PulseAnswer).Unmarshal(r.Payload) != nil
}

// wake ends the sleep of a hosted group, so that its leader sends heartbeats and its followers have timers.
func (c *cluster) wake(leader raft.NodeID) {
	if isHosted() {
		c.propose(leader, "wake")
		c.awaitEqual()
	}
}
