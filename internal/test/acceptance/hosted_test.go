package raft_test

import (
	"flag"
	"hash/crc32"
	"maps"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// allTests are the top-level tests of this package.
var allTests []testing.InternalTest

// testsOf returns the tests that go test has found. Package testing does not export them, and a list in the source
// would miss new ones.
func testsOf(m *testing.M) []testing.InternalTest {
	field := reflect.ValueOf(m).Elem().FieldByName("tests")
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Interface().([]testing.InternalTest)
}

// fileOf returns the name of the file that holds a test.
func fileOf(test testing.InternalTest) string {
	f := runtime.FuncForPC(reflect.ValueOf(test.F).Pointer())
	file, _ := f.FileLine(f.Entry())
	return path.Base(file)
}

// TestHosted runs the other tests again, except for those in plainOnly. Each of their nodes is then the replica of
// a group on its own host. A new test is included by itself.
//
// The full run has all of them in their small sizes. The default run and the race detector have a sample. With -run
// there is no sample, and the sizes are those of the run:
//
//	RAFT_TEST_FULL=1 go test -run TestHosted ./internal/test/acceptance
func TestHosted(t *testing.T) {
	oneIn := uint32(1)
	if flag.Lookup("test.run").Value.String() == "" {
		if testenv.Brief() {
			oneIn = testenv.Size[uint32](20, 4)
		}
		t.Setenv(testenv.FullVariable, "") // the drivers go on checking their invariants
	}
	for _, test := range allTests {
		if crc32.ChecksumIEEE([]byte(test.Name))%oneIn != 0 {
			continue
		}
		if file := fileOf(test); file == "hosted_test.go" || slices.Contains(plainOnly, file) || slices.Contains(plainOnly, test.Name) {
			continue
		}
		t.Run(test.Name, func(t *testing.T) {
			t.Cleanup(func() {
				_, hasHost := startedHosts.LoadAndDelete(test.Name)
				require.True(t, hasHost || t.Skipped() && oneIn > 1, "the test has started no host: list it in plainOnly")
			})
			test.F(t)
		})
	}
}

func TestPlainOnlyNamesTests(t *testing.T) {
	for _, name := range plainOnly {
		require.True(t, slices.ContainsFunc(allTests, func(test testing.InternalTest) bool {
			return test.Name == name || fileOf(test) == name
		}), name)
	}
}

// exceptOnHosts returns the cases of a test, under TestHosted without those that have these keys.
func exceptOnHosts[V any](t *testing.T, cases map[string]V, keys ...string) map[string]V {
	cases = maps.Clone(cases)
	maps.DeleteFunc(cases, func(key string, _ V) bool { return isHosted(t) && slices.Contains(keys, key) })
	return cases
}

// isHosted reports whether a test runs under TestHosted.
func isHosted(t testing.TB) bool { return strings.HasPrefix(t.Name(), "TestHosted/") }

// startedHosts holds the names of the tests that have started a host.
var startedHosts sync.Map

func noteHost(t testing.TB) { startedHosts.Store(strings.Split(t.Name(), "/")[1], true) }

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
	if isHosted(c.t) {
		c.propose(leader, "wake")
		c.awaitEqual()
	}
}
