// Package raft_test tests the whole library as users see it: nodes and clusters, through
// the public interface alone. The directory has nothing but tests.
//
// Most tests run a cluster of cluster_test.go in the virtual time of a bubble, with the state machines of
// machines_test.go and the disks of faulty_disk_test.go. sizes_test.go says how the default run samples the
// full one. Ids in test names, such as A1 and P5, are explained in internal/test/scenarios.md.
package raft_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/testenv"
)

var rewrite = flag.Bool("rewrite", false, "write the files under testdata anew")

// In the full run every driver checks its invariants after every step.
func TestMain(m *testing.M) {
	core.CheckInvariants = testenv.Full()
	testenv.Begin()
	os.Exit(m.Run())
}

// checkInvariants turns the drivers' checks on or off until a test ends. Long tests that compare the
// results of all nodes themselves turn them off.
func checkInvariants(t testing.TB, on bool) {
	t.Setenv("CHECK_INVARIANTS", fmt.Sprint(on)) // fails in a parallel test, because the setting is global
	before := core.CheckInvariants
	core.CheckInvariants = on
	t.Cleanup(func() { core.CheckInvariants = before })
}

// freeAddresses returns addresses of this machine that nothing listens on. The ports lie below
// the ephemeral range, so a restarted node can reuse its address.
func freeAddresses(t testing.TB, ids ...raft.NodeID) map[raft.NodeID]string {
	for range 1000 {
		addresses, first := map[raft.NodeID]string{}, 20_000+rand.IntN(10_000)
		for i, id := range ids {
			address := fmt.Sprintf("127.0.0.1:%d", first+i)
			listener, err := net.Listen("tcp", address)
			if err != nil {
				break
			}
			listener.Close()
			addresses[id] = address
		}
		if len(addresses) == len(ids) {
			return addresses
		}
	}
	require.FailNow(t, "no free ports")
	return nil
}
