package procedure

import (
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// What only the stored data of earlier releases needs.

// returningRole returns the role of a member that returns from a repair. A log of version 0.2.0 lacks the intent, so
// only the ticket may say that the member was a voter. A member that was added again since has the role of that addition.
func returningRole(j *proto.JoinCall, s proto.Slot, mayBeRemoved bool) proto.MemberRole {
	if mayBeRemoved && s.Added > j.Generation {
		return s.Intended().Role
	}
	return min(j.Member.Role, s.Intended().Role)
}

// noteBlank reports whether an initial member has answered an attempt with the blank entry 1 of version 0.4.0. It cannot consent.
func (f *initialMembers) noteBlank(answer proto.InitialMember) bool {
	isBlank := answer.Cluster == proto.ClusterID{Fingerprint: f.fingerprint}
	if isBlank {
		f.beforeBlank = slices.Clone(f.answers)
	}
	return isBlank
}

// followsBlank reports whether this node may begin with that entry too. Each initial member must have answered in two rounds, with
// the same incarnation, that it knows of no leader. Between the rounds there was a moment at which that held for all.
func (f *initialMembers) followsBlank() bool {
	return f.beforeBlank != nil && slices.Equal(f.beforeBlank, f.answers)
}

// mayHaveElected reports whether the latest election among the blank members may have been won, because no candidate says otherwise.
func (f *initialMembers) mayHaveElected() bool {
	latest := f.latestTerm()
	return latest > core.BootstrapTerm && !slices.ContainsFunc(f.answers, func(a peerAnswer) bool { return a.term == latest && a.hasLost })
}

var errMayHaveElected = errors.New("initial members of version 0.4.0 know of an election, so a cluster may exist: if none does, stop them, and for each " + proto.DiscardData)

func (f *initialMembers) latestTerm() (latest proto.Term) {
	for _, a := range f.answers {
		latest = max(latest, a.term)
	}
	return latest
}

func blankError(id proto.NodeID) error {
	return fmt.Errorf("%w: %s has begun the first start with version 0.4.0, and cannot consent: start all of Peers, or stop %[2]s and "+proto.DiscardData, proto.ErrOtherDisk, id)
}
