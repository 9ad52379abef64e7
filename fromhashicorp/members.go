package fromhashicorp

import (
	"fmt"
	"slices"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
)

// configuration is a membership of the old cluster, with the index of its entry.
type configuration struct {
	index uint64
	hashicorp.Configuration
}

func decodeConfiguration(entry *hashicorp.Log) (c configuration, err error) {
	err = guard(func() error {
		c = configuration{entry.Index, hashicorp.DecodeConfiguration(entry.Data)}
		return nil
	})
	return c, err
}

func (c configuration) members() (members []raft.Member) {
	for _, s := range c.Servers {
		m := raft.Member{ID: raft.NodeID(s.ID), Address: string(s.Address), Role: raft.Learner}
		if s.Suffrage == hashicorp.Voter {
			m.Role = raft.Voter
		}
		members = append(members, m)
	}
	return members
}

// requireMajority returns an error unless a majority of the voters have a history that counts.
func (c configuration) requireMajority(all []*history, counts func(*history) bool) error {
	var voters, missing []hashicorp.ServerID
	for _, s := range c.Servers {
		if s.Suffrage != hashicorp.Voter {
			continue
		}
		voters = append(voters, s.ID)
		if !slices.ContainsFunc(all, func(h *history) bool { return h.ID == s.ID && counts(h) }) {
			missing = append(missing, s.ID)
		}
	}
	if 2*len(missing) < len(voters) {
		return nil
	}
	return fmt.Errorf("%w: entry %d names the voters %v, and the data of %v is missing", ErrNoMajority, c.index, voters, missing)
}

// checkMajority returns an error unless every quorum that may have acknowledged a write includes one of the sources.
func checkMajority(winner *history, all []*history) error {
	// A wiped server that has bootstrapped again holds entry 1.
	hasData := func(h *history) bool { return len(h.doubts) == 0 && (h.last.index > 1 || h.last == winner.last) }
	if err := winner.configuration().requireMajority(all, hasData); err != nil {
		return err
	}
	if n := len(winner.configurations); n > 1 && !isConfigurationCommitted(winner, all) {
		if err := winner.configurations[n-2].requireMajority(all, hasData); err != nil {
			return fmt.Errorf("%w; the change in entry %d may be uncommitted", err, winner.configuration().index)
		}
	}
	return nil
}

// isConfigurationCommitted reports whether the winner's last configuration is in a snapshot, or a majority of its
// voters hold a later entry of the winner's last term (thesis §3.6.2).
func isConfigurationCommitted(winner *history, all []*history) bool {
	c := winner.configuration()
	return slices.ContainsFunc(all, func(h *history) bool { return h.committed.index >= c.index }) ||
		c.requireMajority(all, func(h *history) bool { return h.last.term == winner.last.term && h.last.index > c.index }) == nil
}
