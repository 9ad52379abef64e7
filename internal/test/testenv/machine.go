package testenv

// NoMachine is a state machine without a state.
type NoMachine struct{}

// Apply does nothing.
func (NoMachine) Apply([]byte) ([]byte, error) { return nil, nil }

// Snapshot returns no bytes.
func (NoMachine) Snapshot() ([]byte, error) { return nil, nil }

// Restore does nothing.
func (NoMachine) Restore([]byte) error { return nil }
