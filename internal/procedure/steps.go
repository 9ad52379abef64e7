package procedure

import (
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Names for the steps of procedures, so that the simulation can disturb each of them.

// The steps for which the simulation prepares a special situation.
var (
	StepUpdatesMember   = fmt.Sprint("ensuring ", ensuringUpdates)
	StepMovesMemberBack = fmt.Sprint("ensuring ", ensuringMovesBack)
	StepMovesFiles      = fmt.Sprint("replacing ", replacingMoves)
	StepWaitsToBeAdded  = fmt.Sprint("returning ", returningWaits)
	StepSyncsReturn     = fmt.Sprint("returning ", returningSyncs)
)

// StepOf names the step at which a procedure waits.
func StepOf(p Procedure) string {
	switch p := p.(type) {
	case *sequence:
		return StepOf(p.rest[0])
	case *memberCallOnLeader:
		return StepOf(p.chosen)
	case *forwardedMemberCall:
		return StepOf(p.chosen)
	case *addMember:
		return fmt.Sprint("adding ", p.state)
	case *ensureMember:
		return fmt.Sprint("ensuring ", p.state)
	case *forwardCall:
		return fmt.Sprint("forwarding ", p.state)
	case *grantRepair:
		return fmt.Sprint("excusing ", p.state)
	case *RequestRepair:
		return fmt.Sprint("offering ", p.state)
	case *ResignDamaged:
		return fmt.Sprint("resigning ", p.state)
	case *ReplaceDisk:
		return fmt.Sprint("replacing ", p.state)
	case *rejoin:
		return fmt.Sprint("returning ", p.state)
	case *joinCluster:
		return fmt.Sprint("joining ", proto.BoolToUint(p.asked != ""))
	case *admitMember:
		if _, ok := p.rest.(*ensureMember); ok {
			return StepOf(p.rest)
		}
		return fmt.Sprint("admitting ", p.state)
	case *ensureOnAnyMember:
		if p.attempt != nil {
			return StepOf(p.attempt)
		}
	}
	return ""
}

// IsEnsureMember reports whether a procedure goes on from leader to leader until its caller leaves.
func IsEnsureMember(p Procedure) bool {
	_, ok := p.(*ensureOnAnyMember)
	return ok
}

// IsForward reports whether a procedure forwards a command.
func IsForward(p Procedure) bool {
	_, ok := p.(*forwardCall)
	return ok
}

// AllSteps returns the steps at which procedures wait.
func AllSteps() (steps []string) {
	add := func(name string, first, last uint8, except ...uint8) {
		for state := first; state <= last; state++ {
			if !slices.Contains(except, state) {
				steps = append(steps, fmt.Sprint(name, " ", state))
			}
		}
	}
	add("adding", uint8(addingAdds), uint8(addingWithdraws))
	add("ensuring", uint8(ensuringAdds), uint8(ensuringAwaits))
	add("forwarding", uint8(forwardingCalls), uint8(forwardingAwaits))
	add("admitting", uint8(admittingRelays), uint8(admittingEnsures))
	add("joining", 0, 1)
	add("excusing", uint8(excusingConsults), uint8(excusingEnters))
	add("offering", uint8(offeringPauses), uint8(offeringAsks))
	add("resigning", uint8(resigningPauses), uint8(resigningReads))
	add("replacing", uint8(replacingCloses), uint8(replacingOpens))
	add("returning", uint8(returningAsks), uint8(returningDiscards))
	return steps
}
