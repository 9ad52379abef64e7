package driver

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// afterFailedSnapshot returns a rig whose node b has applied 20 entries, and has failed once to take a snapshot.
func afterFailedSnapshot(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.inFiles()
	r.startAt("b", nodeState{log: strings.TrimSpace(strings.Repeat("1 ", 20)), term: 2, commit: 20})
	r.drain()
	r.node("b").disk.Inject(vfs.Nth(vfs.OpCreate, 1, vfs.ErrIO))
	r.wantSnapshot("b", func(_ proto.Index, err error) { require.ErrorIs(t, err, vfs.ErrIO) })
	r.drain()
	return r
}
