package main

import (
	"errors"
	"fmt"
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

// reportDamage prints the damage that was found in the first argument, and returns the command's error.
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

// withSalvageHint suggests "raftctl salvage" if the error names a damaged log.
func withSalvageHint(err error) error {
	var damage *raft.CorruptError
	if !errors.As(err, &damage) || filepath.Ext(damage.File) == ".snap" || filepath.Ext(damage.File) == ".retained" {
		return err
	}
	return fmt.Errorf(`%w. If no other member has the data, "raftctl salvage" makes a backup from the newest good snapshot`, err)
}
