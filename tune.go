package raft

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/raft/raft/internal/replica"
)

// tunable are the fields of Config that Tune may change.
var tunable = []string{"SnapshotEntries", "SnapshotBytes", "TrailingEntries", "SnapshotRate", "ScrubRate"}

// tunableOnHost are those that belong to a group, and not to its host.
var tunableOnHost = tunable[:3]

// tuning is the Config of a node as Tune has left it.
type tuning struct {
	given  *Config  // to NewNode, without defaults
	fields []string // that may change

	mu      sync.Mutex // held during a call of Tune
	current *Config    // never changed, only replaced
}

// Tune changes SnapshotEntries, SnapshotBytes, TrailingEntries, SnapshotRate and ScrubRate until the node stops. On a
// [Host] the two rates cannot change. change gets a copy of the current Config with its defaults, and must not call
// Tune. A zero restores a default. If change sets another field or an invalid value, the error matches [ErrConfig] and
// nothing changes. A function or another value that == cannot compare stays as it is, even if change replaces it unnoticed.
func (n *Node) Tune(change func(*Config)) error {
	if change == nil {
		return fmt.Errorf("%w of node %q: Tune was given no function", ErrConfig, n.config.ID)
	}
	t := &n.tuning
	t.mu.Lock()
	defer t.mu.Unlock()
	wanted := t.current.clone()
	change(&wanted)
	next, fixed := t.adopt(wanted)
	if len(fixed) > 0 {
		return fmt.Errorf("%w of node %q: %s cannot change without a restart: Tune changes only %s",
			ErrConfig, n.config.ID, strings.Join(fixed, ", "), strings.Join(t.fields, ", "))
	}
	if err := next.validate(); err != nil {
		return err
	}
	if err := n.replica.Inbox.ClosedBecause(); err != nil {
		return err
	}
	t.current = &next
	n.engine.Scrubber.SetRate(next.ScrubRate)
	n.replica.Tune(replica.Tuning{
		SnapshotEntries: next.SnapshotEntries, SnapshotBytes: next.SnapshotBytes,
		TrailingEntries: next.TrailingEntries, SnapshotRate: next.SnapshotRate,
	})
	return nil
}

// adopt returns the Config in force with the tunable fields of wanted, and the names of the other fields that
// differ. A field may also be as it was given to NewNode, because a program may assign its whole Config again.
func (t *tuning) adopt(wanted Config) (next Config, fixed []string) {
	next = *t.current
	from, to, given := reflect.ValueOf(wanted), reflect.ValueOf(&next).Elem(), reflect.ValueOf(*t.given)
	for i := range from.NumField() {
		switch name, value := from.Type().Field(i).Name, from.Field(i); {
		case slices.Contains(t.fields, name):
			to.Field(i).Set(value)
		case !isSameSetting(value, to.Field(i)) && !isSameSetting(value, given.Field(i)):
			fixed = append(fixed, name)
		}
	}
	return next.withDefaults(), fixed
}

// isSameSetting reports whether a field still has a value. Maps and slices are compared by content, because Tune has cloned them. No
// pointer is followed, because a Storage or a Logger is in use. What == cannot compare is the same if its type or its code is.
func isSameSetting(field, was reflect.Value) bool {
	switch {
	case was.Kind() == reflect.Map:
		return reflect.DeepEqual(field.Interface(), was.Interface())
	case was.Kind() == reflect.Func:
		return field.Pointer() == was.Pointer()
	case was.Kind() == reflect.Slice:
		isSame := field.Len() == was.Len()
		for i := 0; isSame && i < was.Len(); i++ {
			isSame = isSameSetting(field.Index(i), was.Index(i)) || reflect.DeepEqual(field.Index(i).Interface(), was.Index(i).Interface())
		}
		return isSame
	case was.Comparable() && was.Equal(was):
		return was.Equal(field)
	default:
		return reflect.TypeOf(field.Interface()) == reflect.TypeOf(was.Interface())
	}
}
