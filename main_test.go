package raft

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/testenv"
)

// Every driver of every test checks its invariants after every step.
func TestMain(m *testing.M) {
	core.CheckInvariants = true
	testenv.Begin()
	if flag.Lookup("test.run").Value.String()+flag.Lookup("test.skip").Value.String() == "" && testing.CoverMode() == "" {
		flag.Set("test.skip", "^Example") // TestExamplesSideBySide runs them
	}
	os.Exit(m.Run())
}

// Examples wait for elections in real time, and package testing would run one after the other.
// Here each gets its own process.
func TestExamplesSideBySide(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	require.NoError(t, err)
	names, err := exec.Command(self, "-test.list=^Example").Output()
	require.NoError(t, err)
	require.NotEmpty(t, names)
	var examples sync.WaitGroup
	places := make(chan struct{}, 5) // a crowd of starting processes could make one miss its heartbeats
	for name := range strings.FieldsSeq(string(names)) {
		places <- struct{}{}
		examples.Go(func() {
			defer func() { <-places }()
			output, err := exec.Command(self, "-test.v", "-test.timeout=1m", "-test.run=^"+name+"$").CombinedOutput()
			if err != nil || !strings.Contains(string(output), "--- PASS: "+name) {
				t.Errorf("%s: %v\n%s", name, err, output)
			}
		})
	}
	examples.Wait()
}

// runNode runs a node until the test ends.
func runNode(t *testing.T, config Config, sm StateMachine, transport Transport) *Node {
	node, err := NewNode(config, sm, transport)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- node.Run(context.Background()) }()
	t.Cleanup(func() {
		assert.NoError(t, node.Stop(context.Background()))
		assert.NoError(t, <-ended)
	})
	return node
}
