package driver

import (
	"cmp"
	"time"

	"github.com/raft/raft/internal/driver/catchup"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/readiness"
	"github.com/raft/raft/internal/driver/reading"
	"github.com/raft/raft/internal/driver/restoring"
	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/standing"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/driver/witness"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// What each part is told of the others. Nothing here changes anything.

func (d *Driver) lagFacts() readiness.Facts {
	t := &d.turn
	return readiness.Facts{Turn: t, IsRestoring: t.Incoming() != nil || t.IsInstalling() || t.Deferred() != nil || d.state.IsRestoring() || d.state.IsPartial() || d.restore.IsChecking()}
}

// penalty returns what counts against this node as a leader.
func (d *Driver) penalty() fitness.Penalty {
	penalty := max(d.lag.Penalty(d.lagFacts()), d.state.Penalty(), d.damage.Penalty(&d.turn), d.leading.Penalty(&d.turn))
	if d.room.IsFull() {
		penalty = max(penalty, d.room.Penalty(d.spaceFacts()))
	}
	return penalty
}

// findings returns what bars this node from votes or answers. Its status shows the other findings.
func (d *Driver) findings() finding.Set {
	return d.hostFindings | finding.Diverged.If(d.core.WithholdsState()) | finding.Witness.If(d.core.IsWitness())
}

// refusalOfAnswers returns why this node answers no read and no command, or nil.
func (d *Driver) refusalOfAnswers() error {
	if !d.findings().Bars(finding.Answers) {
		return nil
	}
	return cmp.Or(d.turn.RefusalOfWitness(), proto.WithSentinel(d.comparison.Refusal(&d.turn), proto.ErrNotAccepted))
}

func (d *Driver) readFacts() reading.Facts {
	t := &d.turn
	return reading.Facts{Turn: t, HidesState: d.state.IsHidden(t), Refusal: d.refusalOfAnswers(), IsFull: d.room.IsFull() && d.room.IsLongFull(d.spaceFacts())}
}

func (d *Driver) load() leading.Load {
	unfinished := d.commands.unfinishedBytes
	return leading.Load{
		UnfinishedBytes: unfinished, IsThrottled: unfinished >= d.settings.MaxUnappliedBytes, IsRestoring: d.restore.IsUnderWay(&d.turn),
		SaveWait: d.lag.SaveWait(d.turn.Now), AppliedAt: d.lag.AppliedAt(), IsStreaming: d.state.IsStreaming(), SpooledAt: d.state.SpooledAt(),
		Reach: d.peers.Reach(&d.turn),
	}
}

// leadingFacts is valid until the next call.
func (d *Driver) leadingFacts() *leading.Facts {
	t, f := &d.turn, &d.forLeading
	f.Turn, f.Load = t, d.load()
	f.IsStuck, f.IsFullAlone, f.IsExhausted = d.room.IsStuck(), d.room.IsFull() && d.room.IsFullAlone(d.spaceFacts()), d.room.IsExhausted()
	f.FailsFollower, f.NeedsRepair, f.ViewObstacle = d.damage.FailsFollower(t), d.damage.ToRepair() != nil, d.state.Obstacle(t)
	f.HasOperation = d.restore.HasCaller(t) || d.members.HasCallers() || d.catchUp.IsUnderWay(t)
	return f
}

func (d *Driver) memberFacts() membership.Facts {
	t := &d.turn
	return membership.Facts{
		Turn: t, LastCommand: min(t.Commit(), max(d.commands.last, t.Log().LastTermStart()-1)), RecentCommit: d.witness.RecentCommit(),
		ApplyWait: d.lag.ApplyWait(t.Now), Refusals: d.peers.Refusals(), Reach: d.peers.Reach(t),
	}
}

func (d *Driver) standingFacts(at time.Duration) standing.Facts {
	t := &d.turn
	return standing.Facts{Turn: t, At: at, LastPulse: d.sleep.LastPulse(t), NewLeader: d.peers.NewLeader(), Holders: d.holders(), HasListened: d.hasListened()}
}

func (d *Driver) holders() []proto.NodeID {
	if d.settings.Holders == nil || d.turn.Leader() != "" {
		return nil
	}
	return d.settings.Holders()
}

func (d *Driver) hasListened() bool {
	return d.settings.HostHasListened != nil && d.core.IsNew() && d.settings.HostHasListened()
}

// stateFacts is valid until the next call.
func (d *Driver) stateFacts() *state.Facts {
	t, f := &d.turn, &d.forState
	f.Turn, f.Pressure = t, d.room.Pressure(t, d.state.Stored(t))
	f.Claims, f.StreamTo = d.feed.AddClaims(f.Claims[:0], t), ""
	if t.Leads() {
		f.Claims = d.pace.AddClaims(d.catchUp.AddClaims(f.Claims, t, t.Allowance.Grant.Level >= part.LogLong))
		f.StreamTo = catchup.NextForView(t)
	}
	f.WantsChecksum, f.ChecksumNeedsView = d.comparison.WantsChecksum(t)
	f.WantsRescue, f.RescueIsAwaited = d.damage.WantsSnapshot(t), d.damage.IsAwaited()
	f.RestoreHasBegun = d.restore.HasBegun()
	f.RepeatsAreSaved = d.feed.AreRepeatsSaved(t) || d.room.WriteWaits() // that write may wait for the very capture
	return f
}

func (d *Driver) spaceFacts() space.Facts {
	t := &d.turn
	f := space.Facts{
		Turn: t, Stored: d.state.Stored(t), Pieces: d.piecesBytes(), Staged: d.restore.StagedBytes(), RestoreGoesOn: d.restore.GoesOn(t),
		Limit: d.witness.Limit(t, int64(d.settings.MaxUnappliedBytes), d.room.Waiting()),
	}
	if d.room.IsFull() {
		f.IsFreeing, f.HasRestoreCaller, f.MayHandOver = d.state.Frees(d.stateFacts()), d.restore.HasCaller(t), d.leading.MayHandOverForCommand(t)
	}
	return f
}

func (d *Driver) piecesBytes() int64 { return d.restore.PiecesBytes(&d.turn, d.state.Sizes().Total) }

func (d *Driver) restoreFacts() restoring.Facts {
	return restoring.Facts{
		Turn: &d.turn, Unsupported: d.members.CheckRestoreSupport(&d.turn),
		Pieces: d.room.Pieces(), BelowCeiling: d.room.BelowCeiling(), Space: d.room.Describe(d.spaceFacts()),
		ReplacesSnapshot: d.state.ReplacesSnapshot(d.stateFacts()), ViewIsBusy: d.state.DelaysRestore(),
	}
}

func (d *Driver) viewOfCatchUp() catchup.View {
	return catchup.View{CapturesFor: d.state.CapturesFor(), Hangs: d.state.Hangs(&d.turn)}
}

// witnessRoom returns what a witness tells its leader. Only a compaction rids it of damage, so it then states the smallest
// window, which gets it every floor.
func (d *Driver) witnessRoom() witness.Room {
	disk := witness.Disk{Limit: int64(d.settings.WitnessBytes), Unused: d.room.Unused(), Commands: d.room.Commands(), Share: d.turn.Allowance.Grant}
	if d.damage.IsInLog(&d.turn) {
		disk.Commands = 0
	}
	return d.witness.Room(&d.turn, disk)
}
