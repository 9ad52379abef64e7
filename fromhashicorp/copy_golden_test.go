package fromhashicorp_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// A sole server has applied x, y and z on version 1 of raft-boltdb (v0.0.0-20230125174641-2a8082862702). There is a
// file for each version of go-msgpack, because they encode times differently. The test does not write the files
// itself, because the BoltDB of version 1 fails the pointer checks of the race detector.
func TestFileOfBoltDBVersion1IsImported(t *testing.T) {
	for _, name := range []string{"boltdb_v1_msgpack_0.5.5.db", "boltdb_v1_msgpack_1.1.5.db"} {
		t.Run(name, func(t *testing.T) {
			dir, fsm := t.TempDir(), new(ledger)
			require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/golden")))
			require.NoError(t, os.Mkdir(filepath.Join(dir, "snapshots"), 0o700))
			_, report := mustImport(t, fsm, openCopy(t, "a", filepath.Join(dir, name)))
			require.Equal(t, []raft.Member{{ID: "a", Address: "a:1", Role: raft.Voter}}, report.Members)
			require.Equal(t, []record{{3, 2, "x"}, {4, 2, "y"}, {5, 2, "z"}}, fsm.list())
			for _, entry := range fsm.entries {
				require.Equal(t, "of "+string(entry.Data), string(entry.Extensions))
				require.Equal(t, "2026-12-28", entry.AppendedAt.UTC().Format("2006-01-02"))
			}
		})
	}
}
