package driver

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire/crc32c"
)

// Only the leader checks a backup, and a member that cannot restore it stops. So each member must understand the entries
// of a restore, and run the leader's version of the application. Members state both in their answers to heartbeats. The
// leader's heartbeats sum the answers up, so that a later leader knows about a member that is down.

// versionDigest stands for a Config.ApplicationVersion. That of the empty version is 0.
type versionDigest uint64

// mixedVersions is the digest of no version.
const mixedVersions versionDigest = 1

func digestOf(version string) versionDigest {
	if version == "" {
		return 0
	}
	return mixedVersions + 1 + versionDigest(crc32c.Checksum([]byte(version)))
}

// support is what a member runs, or what several members have in common.
type support struct {
	kind    proto.EntryKind // the last kind of entries that is understood; 0 if that is unknown
	version versionDigest
}

// supportReport is what a leader has said about the members of a configuration.
type supportReport struct {
	common        support
	configuration proto.Index
}

func supportReportIn(h *proto.Heartbeat) supportReport {
	kind := proto.EntryKind(min(h.CommonKind, uint64(proto.LastKind)))
	return supportReport{support{kind, versionDigest(h.CommonVersion)}, h.Configuration}
}

// of returns what a heartbeat says about a configuration.
func (r supportReport) of(configuration proto.Index) support {
	if r.configuration != configuration {
		return support{}
	}
	return r.common
}

// reportedSupport returns what a member has said, to this leader or else to an earlier one.
func (d *Driver) reportedSupport(p *follower) support {
	c := d.core
	if p.Answered() > 0 || p.Incarnation() == proto.AnyInitialMember || c.Configuration().Origins[p.ID()].Added > d.supported.configuration {
		return support{p.lastKind, p.version}
	}
	return d.supported.common
}

// renewSupportReport makes the report for the next heartbeats.
func (d *Driver) renewSupportReport() {
	c := d.core
	if c.Role() != proto.Leader {
		return
	}
	common := support{proto.LastKind, d.version}
	for _, p := range d.followers {
		if p.IsRemoved() || p.Incarnation() == proto.AwaitedIncarnation {
			continue
		}
		s := d.reportedSupport(p)
		common.kind = min(common.kind, s.kind)
		if s.version != common.version {
			common.version = mixedVersions
		}
	}
	d.supported = supportReport{common, c.Configuration().Index}
}

// checkSupport returns an error unless every member is known to restore what this leader can.
func (d *Driver) checkSupport(now time.Duration) error {
	c := d.core
	for _, p := range d.followers {
		switch s := d.reportedSupport(p); {
		case p.IsRemoved() || p.Incarnation() == proto.AwaitedIncarnation:
		case p.Answered() == 0 && now < p.Contact()+c.ElectionTimeout():
			return core.ErrTooEarly
		case s.kind < proto.EntryRestorePiece:
			return fmt.Errorf("%w: member %s has not said that it can restore a backup: start it, or remove it first",
				proto.ErrUnsupported, p.ID())
		case s.version != d.version:
			return fmt.Errorf("%w: member %s has not said that it runs the leader's ApplicationVersion, so its state machine may refuse the backup: "+
				"finish the update, or start or remove that member first", proto.ErrUnsupported, p.ID())
		}
	}
	return nil
}

// commonKind returns the last kind of entries that all members understand. A leader appends no later kind. A
// member that has not answered is assumed to understand all but the pieces of a restore and witnesses.
func (d *Driver) commonKind() proto.EntryKind {
	common := proto.LastKind
	for _, p := range d.followers {
		if !p.IsRemoved() && p.Incarnation() != proto.AwaitedIncarnation {
			common = min(common, max(p.lastKind, proto.EntryWideConfiguration))
		}
	}
	return common
}

// checkUnderstood returns an error if a change brings in a witness, which a member does not understand. A member that
// has not answered this leader yet may still say that it does.
func (d *Driver) checkUnderstood(now time.Duration, next proto.Configuration) error {
	c := d.core
	if next.Kind() <= max(c.Configuration().Kind(), d.commonKind()) {
		return nil
	}
	for _, p := range d.followers {
		switch {
		case p.IsRemoved() || p.Incarnation() == proto.AwaitedIncarnation || d.reportedSupport(p).kind >= next.Kind():
		case p.Answered() == 0 && now < p.Contact()+c.ElectionTimeout():
			return core.ErrTooEarly
		default:
			return fmt.Errorf("%w: %w: member %s has not said that it understands witnesses: start it, or remove it first",
				proto.ErrInvalidChange, proto.ErrUnsupported, p.ID())
		}
	}
	return nil
}
