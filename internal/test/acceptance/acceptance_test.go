// Package raft_test tests the whole library as users see it: nodes and clusters, through
// the public interface alone. The directory has nothing but tests.
//
// Most tests run a cluster of cluster_test.go in the virtual time of a bubble, with the state machines of
// machines_test.go and the disks of faulty_disk_test.go. sizes_test.go says how the default run samples the
// full one. Ids of scenarios, such as A1 and P5, are explained in internal/test/scenarios.md.
//
// TestHosted in hosted_test.go runs the tests again on hosted nodes, with the hosts of process_hosted_test.go.
// hosted_exceptions_test.go lists those that it leaves out.
package raft_test

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/testenv"
)

var rewrite = flag.Bool("rewrite", false, "write the files under testdata anew")

// In the full run every driver checks its invariants after every step. The race detector does not repeat that.
func TestMain(m *testing.M) {
	core.CheckInvariants = !testenv.Brief()
	testenv.Begin()
	if *small {
		os.Unsetenv(testenv.FullVariable)
	}
	os.Exit(m.Run())
}

func TestHosted(t *testing.T) { runHosted(t) }

// checkInvariants turns the drivers' checks on or off until a test ends. Long tests that compare the
// results of all nodes themselves turn them off.
func checkInvariants(t testing.TB, on bool) {
	t.Setenv("CHECK_INVARIANTS", fmt.Sprint(on)) // fails in a parallel test, because the setting is global
	before := core.CheckInvariants
	core.CheckInvariants = on
	t.Cleanup(func() { core.CheckInvariants = before })
}

var freeAddresses = testenv.FreeAddresses[raft.NodeID]
