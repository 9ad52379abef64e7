package core

import (
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire/crc32c"
)

// Only the leader tries a backup, and a member that cannot restore it stops. So each member must understand the entries
// of a restore, and run the leader's version of the application. Members state both in their answers to heartbeats. The
// leader's heartbeats sum the answers up, so that a later leader knows about a member that is down.

// versionDigest stands for a Config.ApplicationVersion. That of the empty version is 0, which earlier releases send too.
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
	kind    proto.EntryKind // the last kind of entries that is understood; 0 for version 0.1.0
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
func (r supportReport) of(c proto.Configuration) support {
	if r.configuration != c.Index {
		return support{}
	}
	return r.common
}

// reportedSupport returns what a member has said, to this leader or else to an earlier one.
func (c *Core) reportedSupport(p *progress) support {
	if p.answered > 0 || p.disk == proto.AnyFounder || c.configuration.Origins[p.id].Added > c.supported.configuration {
		return support{p.lastKind, p.version}
	}
	return c.supported.common
}

// renewSupportReport makes the report for a round of heartbeats.
func (c *Core) renewSupportReport() {
	common := support{proto.LastKind, c.version}
	for _, p := range c.peers {
		if p.removed || p.disk == proto.AwaitedDisk {
			continue
		}
		s := c.reportedSupport(p)
		common.kind = min(common.kind, s.kind)
		if s.version != common.version {
			common.version = mixedVersions
		}
	}
	c.supported = supportReport{common, c.configuration.Index}
}

// checkSupport returns an error unless every member is known to restore what this leader can.
func (c *Core) checkSupport(now time.Duration) error {
	for _, p := range c.peers {
		switch s := c.reportedSupport(p); {
		case p.removed || p.disk == proto.AwaitedDisk:
		case p.answered == 0 && now < p.contact+c.settings.ElectionTimeout:
			return errTooEarly
		case s.kind < proto.EntryRestorePiece:
			return fmt.Errorf("%w: member %s has not said that it can restore a backup: update it, start it, or remove it first",
				proto.ErrUnsupported, p.id)
		case s.version != c.version:
			return fmt.Errorf("%w: member %s has not said that it runs the leader's ApplicationVersion, so its state machine may refuse the backup: "+
				"finish the update, or start or remove that member first", proto.ErrUnsupported, p.id)
		}
	}
	return nil
}
