package fromhashicorp_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/fromhashicorp"
)

func requireCountedOnce(t *testing.T, text string, all ...fromhashicorp.Source) {
	t.Helper()
	_, err := fromhashicorp.Import(t.Context(), io.Discard, new(ledger), all, fromhashicorp.Options{AllowLoss: true})
	require.ErrorContains(t, err, "sources a and b have the same "+text)
}

func TestSameFilesAreNotTwoSources(t *testing.T) {
	for _, kind := range []string{boltLog, walLog} {
		t.Run(kind, func(t *testing.T) {
			log := newLog(t, kind, "abc", 3)
			dir, link := filepath.Dir(log), filepath.Join(t.TempDir(), "link")
			require.NoError(t, os.Symlink(dir, link))
			t.Chdir(dir)
			a := openCopy(t, "a", log)
			for _, other := range []string{log, kind, dir + "/snapshots/../" + kind, link + "/" + kind} {
				requireCountedOnce(t, "files", a, openCopy(t, "b", other))
			}
			equal := t.TempDir()
			require.NoError(t, os.CopyFS(equal, os.DirFS(dir)))
			b, err := fromhashicorp.OpenCopy("b", filepath.Join(equal, kind), dir) // no snapshots are no data
			require.NoError(t, err)
			defer b.Close()
			mustImport(t, new(ledger), a, b)
		})
	}
}

func TestSameSnapshotsAreNotTwoSources(t *testing.T) {
	a := writeServer(t, boltLog)
	b, err := fromhashicorp.OpenCopy("b", writeServer(t, boltLog).log, a.dir)
	require.NoError(t, err)
	defer b.Close()
	requireCountedOnce(t, "files", openCopy(t, "a", a.log), b)
}

func TestSameStoreIsNotTwoSources(t *testing.T) {
	a := source(t, "a: 1/1{abc} 2/2=x")
	requireCountedOnce(t, "Log", a, fromhashicorp.Source{ID: "b", Log: a.Log, Snapshots: a.Snapshots})
}
