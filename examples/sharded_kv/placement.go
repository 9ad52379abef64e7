package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"slices"
	"time"

	"github.com/raft/raft"
)

// The library leaves the placement of keys and replicas to its user. Here it is a function of the list of hosts. Each leader
// moves its own group, so there is no coordinator, and a move that is interrupted continues under the next leader.

const (
	groups   = 64 // numbered from 1
	replicas = 3

	// rosterGroup has a replica on every host. So its members are the list of hosts, with their HTTP addresses as metadata.
	rosterGroup raft.GroupID = 1

	placeInterval = 500 * time.Millisecond
	moveTimeout   = time.Minute
)

func groupOf(key string) raft.GroupID {
	return 1 + raft.GroupID(crc32.ChecksumIEEE([]byte(key))%groups)
}

// ranking returns the hosts in the order in which a group prefers them. A new host displaces at most one of the first three,
// and no other replica moves (rendezvous hashing).
func (s *server) ranking(group raft.GroupID) []raft.Member {
	roster, ok := s.host.Node(rosterGroup)
	if !ok {
		return nil
	}
	hash := func(m raft.Member) []byte {
		sum := sha256.Sum256(fmt.Appendf(nil, "%d %s", group, m.ID))
		return sum[:]
	}
	return slices.SortedFunc(slices.Values(roster.Status().Members), func(a, b raft.Member) int { return bytes.Compare(hash(a), hash(b)) })
}

// owners returns the hosts that should have a replica of a group.
func (s *server) owners(group raft.GroupID) []raft.Member {
	hosts := s.ranking(group)
	if group == rosterGroup {
		return hosts
	}
	return hosts[:min(replicas, len(hosts))]
}

// roleOf returns the role of a member, or 0 if there is none with the ID.
func roleOf(members []raft.Member, id raft.NodeID) raft.MemberRole {
	if i := slices.IndexFunc(members, func(m raft.Member) bool { return m.ID == id }); i >= 0 {
		return members[i].Role
	}
	return 0
}

// place moves and deletes replicas, one at a time. While all are in their places it wakes no group.
func (s *server) place(ctx context.Context) {
	for pause(ctx, placeInterval) {
		for group, node := range s.host.Nodes() {
			if err := s.placeGroup(ctx, group, node); err != nil {
				s.log.Debug("postpone a move", "group", group, "because", err)
			}
		}
	}
}

func (s *server) placeGroup(ctx context.Context, group raft.GroupID, node *raft.Node) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	switch owners := s.owners(group); {
	case group == rosterGroup || len(owners) == 0:
		return nil
	case node.Leader().IsSelf:
		return s.move(ctx, group, node)
	case roleOf(owners, s.id) == 0:
		return s.deleteIfRemoved(ctx, group, node)
	default:
		return nil
	}
}

// move makes the owners voters, and only then removes the other members that run.
func (s *server) move(ctx context.Context, group raft.GroupID, leader *raft.Node) error {
	owners, members := s.owners(group), leader.Status().Members
	for _, owner := range owners {
		if roleOf(members, owner.ID) != raft.Voter {
			if err := s.removeAbsent(ctx, leader, owners); err != nil {
				return err
			}
			if err := leader.EnsureMember(ctx, raft.Member{ID: owner.ID, Address: owner.Address, Role: raft.Voter}); err != nil {
				return err
			}
		}
	}
	for _, m := range leader.Status().Members {
		if roleOf(owners, m.ID) == 0 && len(owners) == replicas {
			return leader.RemoveMember(ctx, m.ID)
		}
	}
	return nil
}

// removeAbsent prepares for a new voter, which the library does not promote beside a dead one. It fails while an owner is down.
func (s *server) removeAbsent(ctx context.Context, leader *raft.Node, owners []raft.Member) error {
	var absent raft.NodeID
	for _, peer := range s.host.Status().Peers {
		switch {
		case !peer.Absent:
		case roleOf(owners, peer.ID) != 0:
			return fmt.Errorf("its owner %s does not answer", peer.ID)
		case roleOf(leader.Status().Members, peer.ID) != 0:
			absent = peer.ID
		}
	}
	if absent == "" || len(owners) < replicas {
		return nil
	}
	return leader.RemoveMember(ctx, absent)
}

// deleteIfRemoved asks the group, because a replica may never learn of its removal.
func (s *server) deleteIfRemoved(ctx context.Context, group raft.GroupID, node *raft.Node) error {
	answer := s.route(ctx, group, request{method: http.MethodGet, path: fmt.Sprint("/local/members/", group)})
	if answer.status != http.StatusOK {
		return errors.New(string(answer.body))
	}
	var members []raft.Member
	if err := json.Unmarshal(answer.body, &members); err != nil || roleOf(members, s.id) != 0 {
		return err
	}
	if err := node.Stop(ctx); err != nil {
		return err
	}
	s.shards[group].Store(nil)
	return s.host.Delete(ctx, group)
}

// pause waits for d, and reports false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
