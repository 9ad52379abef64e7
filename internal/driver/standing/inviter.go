package standing

import (
	"errors"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A node that runs only because a leader has asked for it must find out if that addition fails. So the hard state names the last
// leader that has dealt with it, until the log shows that it is a member.

// Inviter is what that record is to say. A nil one changes nothing.
type Inviter struct {
	ID      proto.NodeID
	Address string
}

// Write puts it into the record.
func (i *Inviter) Write(l *proto.Learned) { l.Inviter, l.InviterAddress = i.ID, i.Address }

// InviterIn returns the one that a request shows, which the core has accepted or refused.
func InviterIn(t *part.Turn, request proto.PeerRequest, refusal error) *Inviter {
	switch r := request.(type) {
	case *proto.VoteRequest:
		if proto.AsksForIncarnation(r) && refusal == nil {
			return newInviter(t, r.From, r.Address)
		}
	case *proto.Heartbeat:
		isOfAsker := errors.Is(refusal, proto.ErrOtherDisk) && proto.CheckRequest(r) == nil && r.Fingerprint == t.Learned().AskedBy // the first one may be gone
		if isOfAsker || refusal == nil && t.IsRemoved() && t.Leader() == r.From {                                                   // a heartbeat may have had this node started again
			return newInviter(t, r.From, r.LeaderAddress)
		}
	}
	return nil
}

// NextInviter returns the one that follows from a batch of steps.
func NextInviter(t *part.Turn) *Inviter {
	switch {
	case t.Learned().Inviter == "":
		return nil
	case isKnownMember(t):
		return new(Inviter)
	case t.Leader() != "":
		return newInviter(t, t.Leader(), t.LeaderAddress())
	default:
		return nil
	}
}

func newInviter(t *part.Turn, id proto.NodeID, address string) *Inviter {
	if known := t.Inviter(); t.Settings().Begins != proto.ByInvitation || address == "" || known.ID == id && known.Address == address || isKnownMember(t) {
		return nil
	}
	return &Inviter{id, address}
}

func isKnownMember(t *part.Turn) bool {
	return t.Counts(t.Configuration()) && t.Counts(t.ConfigurationAt(t.Commit()))
}
