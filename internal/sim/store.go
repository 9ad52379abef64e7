package sim

import (
	"maps"
	"strings"
)

// Store is the state machine of simulated clusters: registers that are read, set
// and compared-and-set.
type Store struct{ values map[string]string }

// NewStore returns an empty store.
func NewStore() *Store { return &Store{map[string]string{}} }

// StoreOf returns a store with these values.
func StoreOf(values map[string]string) *Store { return &Store{maps.Clone(values)} }

// Values returns what the registers hold.
func (s *Store) Values() map[string]string { return maps.Clone(s.values) }

// Apply executes a command and returns the answer. Commands are words:
//
//	ID get KEY            the value
//	ID put KEY VALUE      the value before
//	ID cas KEY OLD VALUE  the value before; it is set if that was OLD
//	ID only KEY VALUE     nothing; all other registers are unset, as by the restore of a backup
//
// ID is unique. A register that was never set has the value "-".
func (s *Store) Apply(command string) string {
	words := strings.Fields(command)
	if len(words) < 3 {
		return "?"
	}
	key := words[2]
	was, ok := s.values[key]
	if !ok {
		was = "-"
	}
	switch {
	case words[1] == "put" && len(words) == 4:
		s.values[key] = words[3]
	case words[1] == "only" && len(words) == 4:
		s.values = map[string]string{key: words[3]}
		return ""
	case words[1] == "cas" && len(words) == 5 && was == words[3]:
		s.values[key] = words[4]
	}
	return was
}
