package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/raft/raft"
)

// damageIn returns all damaged files that an error names.
func damageIn(err error) (all []*raft.CorruptError) {
	switch e := err.(type) {
	case *raft.CorruptError:
		return append(all, e)
	case interface{ Unwrap() error }:
		return damageIn(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, each := range e.Unwrap() {
			all = append(all, damageIn(each)...)
		}
	}
	return all
}

// reportDamage lists the damage that the check of the first argument has found, and returns the error to end with.
func (t *tool) reportDamage(err error) error {
	if !errors.Is(err, raft.ErrCorrupt) {
		return err
	}
	found := damageIn(err)
	var list []object
	var rows []row
	for _, d := range found {
		list = append(list, object{"file": d.File, "offset": d.Offset, "reason": d.Reason})
		rows = append(rows, row{d.File, d.Offset, d.Reason})
	}
	switch len(found) {
	case 0: // a backup
		list = []object{{"file": t.args[0], "reason": err.Error()}}
	case 1:
		rows = nil // the error says it all
	default:
		rows = slices.Insert(rows, 0, row{"FILE", "OFFSET", "DAMAGE"})
		err = fmt.Errorf("%w (the first of %d damaged files)", found[0], len(found))
	}
	return errors.Join(withSalvageHint(err), t.print(object{"damage": list}, rows...))
}

// withSalvageHint adds the last resort to an error that names a damaged log.
func withSalvageHint(err error) error {
	var damage *raft.CorruptError
	if !errors.As(err, &damage) || filepath.Ext(damage.File) == ".snap" {
		return err
	}
	return fmt.Errorf(`%w. If no other member has the data, "raftctl salvage" makes a backup from the newest good snapshot`, err)
}

func (t *tool) salvage(context.Context) error {
	dir, name := t.args[0], t.args[1]
	var last raft.EntryID
	write := func(w io.Writer) (err error) {
		if last, err = raft.SalvageBackup(dir, w); err == nil {
			t.warnf(`the backup lacks every command after entry %d, acknowledged ones too. "raftctl log %s -from %d" shows those that can still be read.`, last.Index, dir, last.Index+1)
		}
		return err
	}
	if isStdout, err := t.writeBackup(name, write); err != nil || isStdout {
		return err
	}
	return t.printf(object{"index": last.Index, "term": last.Term}, `The backup covers entry %d of term %d. "raftctl restore" starts a new cluster from it.`, last.Index, last.Term)
}
