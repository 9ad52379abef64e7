package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raft/raft"
)

// checkWitnessVotes returns an error unless a node knows of a witness among the voters.
func checkWitnessVotes(n *raft.Node) error {
	if !slices.ContainsFunc(n.Status().Members, func(m raft.Member) bool { return m.Witness && m.Role == raft.Voter }) {
		return errors.New("no witness votes")
	}
	return nil
}

func awaitWitness(ctx context.Context, n *raft.Node) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		if err := checkWitnessVotes(n); err == nil || pause(ctx, pollInterval) != nil {
			return err
		}
	}
}

// ourDatabaseNode is a plain Node in the place of a host. It is one of the two founders, or the witness.
type ourDatabaseNode struct {
	*ourNode
	addresses []string
}

// openOurDatabaseNode needs no database for the witness.
func openOurDatabaseNode(o options, d *database) (*ourDatabaseNode, error) {
	config, transport, err := ourSettings(o)
	if err != nil {
		return nil, err
	}
	delete(config.Peers, ourID(witnessNode))
	var applier raft.StateMachine
	sum := new(machine)
	if config.Witness {
		config.Peers = nil // it waits to be added
	} else {
		applier, sum = ourDatabase{database: d}, &d.sum
	}
	n, err := runOurNode(config, applier, transport, sum)
	return &ourDatabaseNode{n, o.Addresses}, err
}

func (n *ourDatabaseNode) Create(context.Context, int) (replica, error) { return n.ourNode, nil }
func (n *ourDatabaseNode) Join() error                                  { return nil }

func (n *ourDatabaseNode) Compact(_ context.Context, index uint64) (bool, error) {
	return n.Status().FirstIndex > raft.Index(index), nil
}

func (n *ourDatabaseNode) Add(ctx context.Context, node int) error {
	if err := n.AddVoter(ctx, raft.Member{ID: ourID(node), Address: n.addresses[node]}); err != nil {
		return err
	}
	return checkWitnessVotes(n.Node)
}
