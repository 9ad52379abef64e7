package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"github.com/raft/raft"
)

func (t *tool) backup(ctx context.Context) error {
	ctx, stop := t.untilSignal(ctx) // to remove the unfinished file
	defer stop()
	var last raft.EntryID
	var size int64
	download := func(w io.Writer) error {
		response, err := t.open(ctx, request{http.MethodPost, "/backup", nil})
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.Header.Get("Raft-Has-Leader") == "false" {
			t.warnf("%s knows no leader, so its state may be out of date.", response.Request.URL.Host)
		}
		if last, size, err = raft.InspectBackup(io.TeeReader(response.Body, w)); err != nil {
			return failf(exitFailed, "the backup has not arrived whole: %w", err)
		}
		return nil
	}
	if t.args[0] == "-" {
		return download(t.stdout)
	}
	if err := replaceFile(t.args[0], download); err != nil {
		return err
	}
	return t.printBackup(last, size)
}

// replaceFile writes a file that only its owner can read, and gives it its name once it is whole.
func replaceFile(name string, write func(io.Writer) error) error {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: name one, or - for standard output", name)
	}
	file, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".unfinished-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(write(file), file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), name); err != nil {
		return err
	}
	if dir, err := os.Open(filepath.Dir(name)); err == nil {
		defer dir.Close()
		_ = dir.Sync() // not every system can sync a directory
	}
	return nil
}

func (t *tool) printBackup(last raft.EntryID, size int64) error {
	return t.printf(object{"index": last.Index, "term": last.Term, "state_bytes": size},
		"The backup is whole. It covers entry %d of term %d, with %d bytes of state.", last.Index, last.Term, size)
}
