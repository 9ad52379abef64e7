package raft

import (
	"fmt"
	"slices"
)

// Names for the steps of procedures, so that the simulation can disturb each of them.

// The steps for which the simulation prepares a special situation.
var (
	stepUpdatesMember   = fmt.Sprint("ensuring ", ensuringUpdates)
	stepMovesMemberBack = fmt.Sprint("ensuring ", ensuringMovesBack)
	stepMovesFiles      = fmt.Sprint("replacing ", replacingMoves)
	stepWaitsToBeAdded  = fmt.Sprint("returning ", returningWaits)
	stepSyncsReturn     = fmt.Sprint("returning ", returningSyncs)
)

// stepOf names the step at which a procedure waits.
func stepOf(p procedure) string {
	switch p := p.(type) {
	case *sequence:
		return stepOf(p.rest[0])
	case *calling:
		return stepOf(p.chosen)
	case *servingCall:
		return stepOf(p.chosen)
	case *adding:
		return fmt.Sprint("adding ", p.state)
	case *ensuring:
		return fmt.Sprint("ensuring ", p.state)
	case *forwarding:
		return fmt.Sprint("forwarding ", p.state)
	case *excusing:
		return fmt.Sprint("excusing ", p.state)
	case *offering:
		return fmt.Sprint("offering ", p.state)
	case *resigning:
		return fmt.Sprint("resigning ", p.state)
	case *replacing:
		return fmt.Sprint("replacing ", p.state)
	case *returning:
		return fmt.Sprint("returning ", p.state)
	case *joining:
		return fmt.Sprint("joining ", boolToUint(p.asked != ""))
	case *admitting:
		if _, ok := p.rest.(*ensuring); ok {
			return stepOf(p.rest)
		}
		return fmt.Sprint("admitting ", p.state)
	case *repeating:
		if p.attempt != nil {
			return stepOf(p.attempt)
		}
	}
	return ""
}

// allSteps returns the steps at which procedures wait.
func allSteps() (steps []string) {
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
