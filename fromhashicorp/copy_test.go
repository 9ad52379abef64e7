package fromhashicorp_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

// readTree returns the mode, the time and a hash of the bytes of everything below root.
func readTree(t *testing.T, root string) map[string]string {
	tree := map[string]string{}
	require.NoError(t, filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		var data []byte
		if err == nil && info.Mode().IsRegular() {
			data, err = os.ReadFile(name)
		}
		if err == nil {
			tree[name] = fmt.Sprintf("%v %v %x", info.Mode(), info.ModTime(), sha256.Sum256(data))
		}
		return err
	}))
	return tree
}

// openCopy opens a server whose snapshots lie beside its log.
func openCopy(t *testing.T, id hashicorp.ServerID, log string) fromhashicorp.Source {
	s, err := fromhashicorp.OpenCopy(id, log, filepath.Dir(log))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// serverFiles is the directory of a stopped server.
type serverFiles struct {
	dir, log     string
	older, newer string // the directories of its snapshots
}

// writeServer writes a sole voter with the commands x, y and z. Its log reaches back to its older snapshot.
func writeServer(t *testing.T, log string) serverFiles {
	from := source(t, "a: [3/2{a}=x] [5/2{a}=x,y] 4/2=y 5/2 6/2=z")
	f := serverFiles{dir: t.TempDir()}
	f.log = filepath.Join(f.dir, log)
	logs, err := openStore(f.log)
	require.NoError(t, err)
	for index := uint64(4); index <= 6; index++ {
		entry := new(hashicorp.Log)
		require.NoError(t, errors.Join(from.Log.GetLog(index, entry), logs.StoreLog(entry)))
	}
	require.NoError(t, logs.Close())
	snapshots, err := hashicorp.NewFileSnapshotStore(f.dir, 2, io.Discard)
	require.NoError(t, err)
	_, transport := hashicorp.NewInmemTransport("a")
	for id, dir := range map[string]*string{"s3": &f.older, "s5": &f.newer} {
		m, state, err := from.Snapshots.Open(id)
		require.NoError(t, err)
		sink, err := snapshots.Create(1, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, transport)
		require.NoError(t, err)
		_, err = io.Copy(sink, state)
		require.NoError(t, errors.Join(err, sink.Close()))
		*dir = filepath.Join(f.dir, "snapshots", sink.ID())
	}
	return f
}

func replaceInFile(name, old, new string) error {
	data, err := os.ReadFile(name)
	return errors.Join(err, os.WriteFile(name, bytes.Replace(data, []byte(old), []byte(new), 1), 0o600))
}

// isolateCopies checks at the end of the test that no copy is left.
func isolateCopies(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Cleanup(func() { require.Len(t, readTree(t, dir), 1) })
}

func TestCopyIsImportedAndTheFilesStay(t *testing.T) {
	for name, test := range map[string]struct {
		log    string
		change func(serverFiles) error
	}{
		"whole":               {boltLog, func(serverFiles) error { return nil }},
		"wrong checksum":      {boltLog, func(f serverFiles) error { return replaceInFile(f.newer+"/state.bin", `"y"`, `"Y"`) }},
		"missing state":       {boltLog, func(f serverFiles) error { return os.Remove(f.newer + "/state.bin") }},
		"half deleted":        {boltLog, func(f serverFiles) error { return os.Remove(f.older + "/meta.json") }},
		"unfinished snapshot": {boltLog, func(f serverFiles) error { return os.Mkdir(f.dir+"/snapshots/2-9-1.tmp", 0o700) }},
		"linked log": {boltLog, func(f serverFiles) error {
			return errors.Join(os.Rename(f.log, f.log+".real"), os.Symlink(f.log+".real", f.log))
		}},
		"segment that opening deletes": {walLog, func(f serverFiles) error {
			return os.WriteFile(f.log+"/00000000000000000099-0000000000000063.wal", nil, 0o600)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := writeServer(t, test.log)
			require.NoError(t, test.change(f))
			before := readTree(t, f.dir)
			isolateCopies(t)
			s, fsm := openCopy(t, "a", f.log), new(ledger)
			mustImport(t, fsm, s)
			require.NoError(t, s.Close())
			require.Equal(t, "x y z", fsm.String())
			require.Equal(t, before, readTree(t, f.dir))
		})
	}
}

func TestCopyIsRefusedAndTheFilesStay(t *testing.T) {
	for name, test := range map[string]struct {
		log    string
		change func(serverFiles) error
		want   error
	}{
		"unreadable metadata": {boltLog, func(f serverFiles) error { return os.Truncate(f.newer+"/meta.json", 20) }, raft.ErrCorrupt},
		"older one too":       {boltLog, func(f serverFiles) error { return os.Truncate(f.older+"/meta.json", 20) }, raft.ErrCorrupt},
		"missing metadata":    {boltLog, func(f serverFiles) error { return os.Remove(f.newer + "/meta.json") }, raft.ErrCorrupt},
		"changed index":       {boltLog, func(f serverFiles) error { return replaceInFile(f.newer+"/meta.json", `"Index":5`, `"Index":4`) }, raft.ErrCorrupt},
		"unknown version":     {boltLog, func(f serverFiles) error { return replaceInFile(f.newer+"/meta.json", `"Version":1`, `"Version":7`) }, raft.ErrCorrupt},
		"no database":         {boltLog, func(f serverFiles) error { return os.WriteFile(f.log, make([]byte, 1<<15), 0o600) }, raft.ErrCorrupt},
		"empty database":      {boltLog, func(f serverFiles) error { return os.Truncate(f.log, 0) }, raft.ErrCorrupt},
		"truncated database":  {boltLog, func(f serverFiles) error { return os.Truncate(f.log, int64(2*os.Getpagesize())) }, raft.ErrCorrupt},
		"missing log":         {boltLog, func(f serverFiles) error { return os.Remove(f.log) }, fs.ErrNotExist},
		"missing snapshots":   {boltLog, func(f serverFiles) error { return os.RemoveAll(f.dir + "/snapshots") }, fs.ErrNotExist},
		"other directory":     {walLog, func(f serverFiles) error { return os.Remove(f.log + "/wal-meta.db") }, fs.ErrNotExist},
	} {
		t.Run(name, func(t *testing.T) {
			f := writeServer(t, test.log)
			require.NoError(t, test.change(f))
			before := readTree(t, f.dir)
			isolateCopies(t)
			_, err := fromhashicorp.OpenCopy("a", f.log, f.dir)
			require.ErrorIs(t, err, test.want)
			require.ErrorContains(t, err, "server a")
			require.Equal(t, before, readTree(t, f.dir))
		})
	}
}
