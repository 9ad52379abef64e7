package procedure

import (
	"fmt"

	proto "github.com/raft/raft/internal/proto"
)

// The names of the steps at which procedures wait, so that the simulation can inject a fault at each. A name is a
// word for the procedure and the number of its state. The traces of the simulation depend on both.

// The steps for which the simulation prepares a special situation.
var (
	StepUpdatesMember   = fmt.Sprint("ensuring ", changeUpdating)
	StepMovesMemberBack = fmt.Sprint("ensuring ", changeRevertingAddress)
	StepSwapsLearner    = fmt.Sprint("swapping ", changeUpdating)
	StepMovesFiles      = fmt.Sprint("replacing ", replaceMovingFiles)
	StepWaitsToBeAdded  = fmt.Sprint("returning ", rejoinAwaitingAddition)
	StepSyncsReturn     = fmt.Sprint("returning ", rejoinAwaitingDurable)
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
	case *changeMember:
		switch {
		case p.insists():
			return fmt.Sprint("ensuring ", p.state)
		case p.isAddition():
			return fmt.Sprint("adding ", p.state)
		default:
			return fmt.Sprint("swapping ", p.state)
		}
	case *forwardCall:
		return fmt.Sprint("forwarding ", p.state)
	case *forwardCommands:
		return fmt.Sprint("forwarding ", p.state)
	case *grantRepair:
		return fmt.Sprint("excusing ", p.state)
	case *RequestRepair:
		return fmt.Sprint("offering ", p.state)
	case *ReplaceDisk:
		return fmt.Sprint("replacing ", p.state)
	case *rejoin:
		return fmt.Sprint("returning ", p.state)
	case *joinCluster:
		return fmt.Sprint("joining ", proto.BoolToUint(p.asked != ""))
	case *admitMember:
		if _, ok := p.delegate.(*changeMember); ok {
			return StepOf(p.delegate)
		}
		return fmt.Sprint("admitting ", p.state)
	case *ensureOnAnyMember:
		if p.attempt != nil {
			return StepOf(p.attempt)
		}
	}
	return ""
}

// IsEnsureMember reports whether a procedure retries with each new leader until its caller cancels.
func IsEnsureMember(p Procedure) bool {
	_, ok := p.(*ensureOnAnyMember)
	return ok
}

// AllSteps returns the steps at which procedures wait.
func AllSteps() (steps []string) {
	add := func(name string, first, last uint8) {
		for state := first; state <= last; state++ {
			steps = append(steps, fmt.Sprint(name, " ", state))
		}
	}
	addEach := func(name string, states ...changeState) {
		for _, state := range states {
			add(name, uint8(state), uint8(state))
		}
	}
	addEach("adding", changeAdding, changeUpdating, changeCheckingIncarnation, changeAwaitingRole, changeWithdrawing)
	add("ensuring", uint8(changeAdding), uint8(changeAwaitingRole))
	add("forwarding", uint8(forwardCalling), uint8(forwardAwaitingApply))
	add("admitting", uint8(admitRelaying), uint8(admitEnsuring))
	add("joining", 0, 1)
	add("excusing", uint8(grantAskingApplication), uint8(grantProposing))
	add("offering", uint8(requestPausing), uint8(requestAskingLeader))
	add("replacing", uint8(replaceClosing), uint8(replaceOpening))
	add("returning", uint8(rejoinAsking), uint8(rejoinDiscardingTicket))
	addEach("swapping", changeAdding, changeUpdating, changeAwaitingRole)
	return steps
}
