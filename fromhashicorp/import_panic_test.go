package fromhashicorp_test

import (
	"bytes"
	"io"
	"testing"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

// faultyProgram is all that a program passes to Import. It panics in the method that it names.
type faultyProgram struct {
	durableLedger
	method string
	backup bytes.Buffer
}

func (p *faultyProgram) enter(method string) {
	if method == p.method {
		panic("a bug in " + method)
	}
}

func (p *faultyProgram) Apply(*hashicorp.Log) any { p.enter("Apply"); return nil }
func (p *faultyProgram) StoreConfiguration(uint64, hashicorp.Configuration) {
	p.enter("StoreConfiguration")
}
func (p *faultyProgram) AppliedIndex() (raft.Index, error)        { p.enter("AppliedIndex"); return 0, nil }
func (p *faultyProgram) Restore(io.ReadCloser) error              { p.enter("Restore"); return nil }
func (p *faultyProgram) Snapshot() (hashicorp.FSMSnapshot, error) { p.enter("Snapshot"); return p, nil }
func (p *faultyProgram) Release()                                 { p.enter("Release") }
func (p *faultyProgram) Write(b []byte) (int, error)              { p.enter("Write"); return p.backup.Write(b) }

func (p *faultyProgram) Persist(sink hashicorp.SnapshotSink) error {
	_, err := sink.Write(make([]byte, 1<<20))
	p.enter("Persist")
	return err
}

func TestPanicDuringAnImportIsAnError(t *testing.T) {
	all := sources(t, "a: [3/2{a}=x] 4/2=y 5/2{a}")
	for _, method := range []string{"AppliedIndex", "Restore", "Apply", "StoreConfiguration", "Snapshot", "Persist", "Release", "Write"} {
		t.Run(method, func(t *testing.T) {
			p := &faultyProgram{method: method}
			_, err := fromhashicorp.Import(t.Context(), p, p, all, fromhashicorp.Options{})
			require.ErrorContains(t, err, "a bug in "+method)
			require.NotErrorIs(t, err, raft.ErrCorrupt, "the sources are intact")
			_, _, err = raft.InspectBackup(&p.backup)
			require.Error(t, err)
		})
	}
}
