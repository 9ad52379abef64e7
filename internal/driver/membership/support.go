package membership

import (
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire/crc32c"
)

// Only the leader checks a backup, and a member that cannot restore it stops. So each member must understand the entries
// of a restore, and run the leader's version of the application. Members state both in their answers to heartbeats. The
// leader's heartbeats sum the answers up, so that a later leader knows about a member that is down.

// mixedVersions is the digest of no version.
const mixedVersions = 1

// digestOf returns what stands for a Config.ApplicationVersion. That of the empty version is 0.
func digestOf(version string) uint64 {
	if version == "" {
		return 0
	}
	return mixedVersions + 1 + uint64(crc32c.Checksum([]byte(version)))
}

// Version returns that of this node.
func (m *Members) Version() uint64 { return m.version }

// support is what the members of a configuration have in common, or what one runs.
type support struct {
	kind          proto.EntryKind // the last kind of entries that is understood; 0 if that is unknown
	version       uint64
	configuration proto.Index
}

// ReadSupport records what a leader says.
func (m *Members) ReadSupport(h *proto.Heartbeat) {
	m.supported = support{proto.EntryKind(min(h.CommonKind, uint64(proto.LastKind))), h.CommonVersion, h.Configuration}
}

// Support returns what a heartbeat says about the present configuration. isKnown is false until the next RenewSupport after a change.
func (m *Members) Support(of proto.Index) (kind, version uint64, isKnown bool) {
	if m.supported.configuration != of {
		return 0, 0, false
	}
	return uint64(m.supported.kind), m.supported.version, true
}

// supportOf returns what a member has said, to this leader or else to an earlier one.
func (m *Members) supportOf(t *part.Turn, p *part.Follower) support {
	if p.Answered() > 0 || p.Incarnation() == proto.AnyInitialMember || t.Configuration().Origins[p.ID()].Added > m.supported.configuration {
		return support{kind: p.LastKind, version: p.Version}
	}
	return m.supported
}

// counts reports whether the support of a follower matters.
func counts(p *part.Follower) bool {
	return !p.IsRemoved() && p.Incarnation() != proto.AwaitedIncarnation
}

// mayStillSay reports whether a follower has not answered this leader, and has time to.
func mayStillSay(t *part.Turn, p *part.Follower) bool { return p.Answered() == 0 && t.IsInContact(p) }

// RenewSupport makes the report for the next heartbeats of a leader.
func (m *Members) RenewSupport(t *part.Turn) {
	if !t.Leads() {
		return
	}
	common := support{proto.LastKind, m.version, t.Configuration().Index}
	for _, p := range t.Followers {
		if s := m.supportOf(t, p); counts(p) {
			common.kind = min(common.kind, s.kind)
			if s.version != common.version {
				common.version = mixedVersions
			}
		}
	}
	m.supported = common
}

// CheckRestoreSupport returns an error unless every member is known to restore what this leader can.
func (m *Members) CheckRestoreSupport(t *part.Turn) error {
	for _, p := range t.Followers {
		switch s := m.supportOf(t, p); {
		case !counts(p):
		case mayStillSay(t, p):
			return core.ErrTooEarly
		case s.kind < proto.EntryRestorePiece:
			return fmt.Errorf("%w: member %s has not said that it can restore a backup: start it, or remove it first", proto.ErrUnsupported, p.ID())
		case s.version != m.version:
			return fmt.Errorf("%w: member %s has not said that it runs the leader's ApplicationVersion, so its state machine may refuse the backup: "+
				"finish the update, or start or remove that member first", proto.ErrUnsupported, p.ID())
		}
	}
	return nil
}

// CommonKind returns the last kind of entries that all members understand. A member that has not answered
// is assumed to understand none from the pieces of a restore on.
func CommonKind(t *part.Turn) proto.EntryKind {
	common := proto.LastKind
	for _, p := range t.Followers {
		if counts(p) {
			common = min(common, max(p.LastKind, proto.EntryWideConfiguration))
		}
	}
	return common
}

// reconcileSessionNames begins the tags of sessions once every member has told this leader that it understands them, and ends them
// once one says that it does not. A silent member changes nothing.
func (m *Members) reconcileSessionNames(t *part.Turn) {
	allKnow, oneLacks := true, false
	for _, p := range t.Followers {
		if !p.IsRemoved() && p.LastKind < proto.KindOfSessionNames {
			allKnow, oneLacks = false, oneLacks || p.LastKind > 0
		}
	}
	if isTagged := t.Configuration().TaggedFrom > 0; isTagged && !oneLacks || !isTagged && !allKnow {
		return
	}
	next := t.Configuration()
	next.TaggedFrom = 0
	if allKnow {
		next.TaggedFrom = t.Log().Last() + 1
	}
	if m.decided.Next == nil && next.SessionNames().CanTag(t.Term()) && t.CheckMayChange(0) == nil {
		m.propose(next)
	}
}
