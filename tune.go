package raft

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unsafe"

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
// nothing changes.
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

// isSameSetting compares two values of a field. Maps and slices are compared by content, because Tune has cloned them.
func isSameSetting(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Map:
		return reflect.DeepEqual(a.Interface(), b.Interface())
	case reflect.Slice:
		isSame := a.Len() == b.Len()
		for i := 0; isSame && i < a.Len(); i++ {
			isSame = isIdentical(a.Index(i), b.Index(i)) || reflect.DeepEqual(a.Index(i).Interface(), b.Index(i).Interface())
		}
		return isSame
	default:
		return isIdentical(a, b)
	}
}

// isIdentical reports whether one value could be a copy of the other. Unlike ==, it works for any type, and holds
// for NaN. It follows no reference, because a Storage or a Logger is in use.
func isIdentical(a, b reflect.Value) bool {
	a, b = asVariable(a), asVariable(b)
	parts, part := 0, reflect.Value.Field
	switch a.Kind() {
	case reflect.String:
		return a.String() == b.String()
	case reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
		return a.Elem().Type() == b.Elem().Type() && isIdentical(a.Elem(), b.Elem())
	case reflect.Struct:
		parts = a.NumField()
	case reflect.Array:
		parts, part = a.Len(), reflect.Value.Index
	default: // the bits of a function differ for each closure, unlike Value.Pointer
		return bytes.Equal(bitsOf(a), bitsOf(b))
	}
	for i := range parts {
		if !isIdentical(part(a, i), part(b, i)) {
			return false
		}
	}
	return true
}

// asVariable returns a value in a form that has an address and may be read, also if it is an unexported field.
func asVariable(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
	}
	variable := reflect.New(v.Type()).Elem()
	variable.Set(v)
	return variable
}

func bitsOf(variable reflect.Value) []byte {
	return unsafe.Slice((*byte)(variable.Addr().UnsafePointer()), variable.Type().Size())
}
