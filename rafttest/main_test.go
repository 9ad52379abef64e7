package rafttest

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.Begin()
	os.Exit(m.Run())
}

func inVirtualTime(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// recorder is a test that is expected to fail.
type recorder struct {
	testing.TB
	report string
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.report = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func reportOf(t *testing.T, test func(testing.TB)) string {
	r := &recorder{TB: t}
	var done sync.WaitGroup
	done.Go(func() { test(r) })
	done.Wait()
	return r.report
}
