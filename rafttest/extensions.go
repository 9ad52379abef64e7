package rafttest

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/raft/raft"
)

// checkExtensions returns an error for each extension that a machine, or its view, nearly implements. A node
// ignores such methods without a word, so every test would pass without them.
func (m *machine) checkExtensions() error {
	err := errors.Join(
		checkExtension[raft.BatchStateMachine](m.user),
		checkExtension[raft.TransactionalStateMachine](m.user),
		checkExtension[raft.StreamingStateMachine](m.user),
		checkExtension[raft.ChecksumStateMachine](m.user),
		checkExtension[raft.DurableStateMachine](m.user),
		checkExtension[raft.BackupChecker](m.user),
	)
	if m.durable() != nil && !m.takesBatches() {
		return errors.Join(errors.New("a DurableStateMachine must be a BatchStateMachine or a TransactionalStateMachine"), err)
	}
	streaming, streams := m.user.(raft.StreamingStateMachine)
	if _, sums := m.user.(raft.ChecksumStateMachine); err != nil || sums || !streams {
		return err
	}
	if view, refused := streaming.CaptureSnapshot(); refused == nil && view != nil {
		return errors.Join(checkExtension[raft.ChecksumView](view), view.Close())
	}
	return nil
}

// checkExtension returns an error if value has the name of a method of E, and does not implement E.
func checkExtension[E any](value any) error {
	if _, ok := value.(E); ok {
		return nil
	}
	extension, pointer := reflect.TypeFor[E](), reflect.New(reflect.TypeOf(value))
	var faults []error
	named, fitting := 0, 0
	for want := range extension.Methods() {
		method, onPointer := reflect.ValueOf(value).MethodByName(want.Name), pointer.MethodByName(want.Name)
		switch {
		case method.IsValid() && method.Type() == want.Type:
			named, fitting = named+1, fitting+1
		case method.IsValid():
			named++
			faults = append(faults, fmt.Errorf("its method %s is a %v: want %v, or another name", want.Name, method.Type(), want.Type))
		case onPointer.IsValid():
			named++
			faults = append(faults, fmt.Errorf("its method %s has a pointer receiver: return a %v", want.Name, pointer.Type()))
		default:
			faults = append(faults, fmt.Errorf("it lacks the method %s, a %v", want.Name, want.Type))
		}
	}
	// Files and databases have a Sync for other purposes, and machines in memory have an AppliedIndex.
	unrelated := extension == reflect.TypeFor[raft.DurableStateMachine]() && named == 1 && fitting == 0
	if named == 0 || unrelated {
		return nil
	}
	return fmt.Errorf("%T is nearly a raft.%s, which a node would ignore: %w", value, extension.Name(), errors.Join(faults...))
}
