package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/raft/raft"
)

// The number of groups decides where a key is, so a host with another number would put writes where no other host finds them. The
// number is therefore part of the state, and a host touches keys only while its own equals that. It is an ordinary value in the
// roster's group, so backups have it, and a host that does not look at it applies it like any other.

// countKey is no key of a client.
const countKey = ""

var (
	errWrongCount   = errors.New("all hosts need the same -groups, and it never changes")
	errUnknownCount = fmt.Errorf("%w: this host has not learned the store's number of groups yet", raft.ErrNotAccepted)
)

// checkCount returns nil if the store has as many groups as this host assumes.
func (s *server) checkCount() error {
	roster := s.shards[rosterGroup].Load()
	if roster == nil {
		return errUnknownCount
	}
	switch stored, ok := roster.get(countKey); {
	case !ok:
		return errUnknownCount
	case string(stored) != strconv.Itoa(s.groups):
		return s.wrongCount(string(stored))
	default:
		return nil
	}
}

func (s *server) wrongCount(found string) error {
	return fmt.Errorf("-groups is %d, and the store has %s groups: %w", s.groups, found, errWrongCount)
}

// watchCount stores the number while it is missing, as in a new store. It returns an error once this host's number is wrong.
func (s *server) watchCount(ctx context.Context) error {
	for wait := retryInterval; pause(ctx, wait); {
		err := s.checkCount()
		if errors.Is(err, errUnknownCount) {
			err = s.storeCount(ctx)
		}
		switch {
		case errors.Is(err, errWrongCount):
			return err
		case err == nil:
			s.deleteSurplus(ctx)
			wait = placeInterval
		default:
			s.log.Debug("postpone storing the number of groups", "because", err)
			wait = min(wait+retryInterval, placeInterval)
		}
	}
	return nil
}

// storeCount stores this host's number, if the groups that exist confirm it.
func (s *server) storeCount(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	node, ok := s.host.Node(rosterGroup)
	if !ok {
		return errNoReplica
	}
	if _, err := s.catchUp(ctx, rosterGroup); err != nil {
		return err
	}
	if err := s.checkCount(); !errors.Is(err, errUnknownCount) {
		return err
	}
	roster := node.Status().Members
	var all []raft.GroupStatus
	silent := 0
	for _, m := range roster {
		soon, cancel := context.WithTimeout(ctx, localTimeout)
		o, ok := s.overviewOf(soon, m)
		if cancel(); !ok {
			silent++
		}
		all = append(all, o.Groups...)
	}
	if silent >= min(replicas-1, (len(roster)+1)/2) { // they and this host, which may have lost its disk, could have all of a group
		return errors.New("too few hosts answer")
	}
	if err := s.confirmCount(all); err != nil {
		return err
	}
	data, _ := json.Marshal(command{Key: []byte(countKey), Value: []byte(strconv.Itoa(s.groups))}) // it cannot fail
	_, err := node.Propose(ctx, data)
	return err
}

// confirmCount returns nil if the last group that has ever begun is the last that this host assumes.
func (s *server) confirmCount(all []raft.GroupStatus) error {
	var last raft.GroupStatus
	for _, g := range all {
		if g.AppliedIndex > 0 && g.Group > last.Group {
			last = g
		}
	}
	own := raft.GroupID(s.groups)
	mayBegin := func(g raft.GroupStatus) bool { return g.Group > last.Group }
	mayHaveBegun := func(g raft.GroupStatus) bool { return g.Group > own && !isUnbegun(g) }
	isSpread := len(last.Voters) >= min(replicas, len(s.founders)) // otherwise hosts with other parts of a restore may be to come
	switch {
	case last.Group > own, last.Group < own && isSpread && !slices.ContainsFunc(all, mayBegin):
		return s.wrongCount(fmt.Sprint(last.Group))
	case last.Group < own || slices.ContainsFunc(all, mayHaveBegun):
		return fmt.Errorf("group %d is not known to be the last", own)
	default:
		return nil
	}
}

// isUnbegun reports whether a replica runs, and still waits for its group to be bootstrapped or to admit it.
func isUnbegun(g raft.GroupStatus) bool {
	return g.AppliedIndex == 0 && g.Founding == "" && g.State != raft.GroupStopped && !slices.Contains(g.Causes, raft.CauseStarting)
}

// deleteSurplus deletes the replicas that a start with too high a number has created in vain.
func (s *server) deleteSurplus(ctx context.Context) {
	if !s.hasSurplus.Swap(false) {
		return
	}
	for _, g := range s.host.Overview(raft.ReadyOptions{}).Groups {
		if node, ok := s.host.Node(g.Group); ok && g.Group > raft.GroupID(s.groups) && g.AppliedIndex == 0 {
			if !isUnbegun(g) || node.Stop(ctx) != nil || s.host.Delete(ctx, g.Group) != nil {
				s.hasSurplus.Store(true)
			}
		}
	}
}

// overviewOf asks a host of the roster.
func (s *server) overviewOf(ctx context.Context, m raft.Member) (o raft.HostOverview, ok bool) {
	if m.ID == s.id { // the roster may not have its address yet
		return s.host.Overview(raft.ReadyOptions{}), true
	}
	a := s.peers.send(ctx, string(m.Metadata), request{method: http.MethodGet, path: "/raft/groups"})
	if json.Unmarshal(a.body, &o) != nil || o.Status.ID != m.ID {
		return raft.HostOverview{}, false
	}
	return o, true
}
