package procedure

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// nameSearch succeeds if this node's cluster was bootstrapped with a list, under any name. An incarnation that is newer than the
// last rename does not know that name, so it asks each other member once. The fingerprint proves an answer.
type nameSearch struct {
	initialMembers []proto.Member
	asked          proto.NodeID
	unasked        []proto.Member
}

func newNameSearch(m *StepContext, initialMembers []proto.Member) *nameSearch {
	others := slices.DeleteFunc(slices.Clone(m.Configuration.Members), func(member proto.Member) bool { return member.ID == m.Self.ID })
	return &nameSearch{initialMembers: initialMembers, unasked: others}
}

func (p *nameSearch) Step(m *StepContext) Action {
	names := []string{"", m.FirstName}
	if p.asked != "" {
		answer, _ := initialMemberIn(m, p.asked)
		names = []string{answer.FirstName}
	}
	switch {
	case slices.ContainsFunc(names, func(name string) bool {
		return core.Fingerprint(name, m.Group, p.initialMembers) == m.Header.Fingerprint
	}):
		return Finish{}
	case len(p.unasked) == 0, m.Counts && m.Configuration.Origins[m.Self.ID].Added == 0:
		// The first incarnation of an initial member knows the name.
		return fail(fmt.Errorf("%w: %s belongs to a cluster with other initial members", proto.ErrWrongCluster, m.Self.ID))
	case m.Ended != nil:
		return fail(m.Refusal())
	}
	p.asked, p.unasked = p.unasked[0].ID, p.unasked[1:]
	return m.askInitialMember(p.asked, proto.FoundCall{Step: proto.FoundAsk})
}
