package driver

import (
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/peers"
	"github.com/raft/raft/internal/driver/reading"
	"github.com/raft/raft/internal/driver/rescue"
	"github.com/raft/raft/internal/driver/restoring"
	"github.com/raft/raft/internal/driver/sleep"
	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/standing"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// AwaitedEvent is an event whose outcome a caller waits for.
type AwaitedEvent interface {
	core.Event
	Waiter() part.Done
}

// The events of the driver itself, in addition to those of the core and of the parts.
type (
	// EntriesCompacted reports that the applier needs entries that are compacted.
	EntriesCompacted struct {
		Waiting []WaitingRun // the callers of its task that are not answered
	}
	// PartialRemoved reports that the store has carried out ImmediateEffects.DiscardPartialUpTo.
	PartialRemoved struct{}
	// HostFound replaces the findings about its host that hold for this node.
	HostFound struct{ finding.Set }
	// NodeFailed reports an error of a goroutine that stops the node.
	NodeFailed struct{ Err error }
)

func (EntriesCompacted) IsEvent() {}
func (PartialRemoved) IsEvent()   {}
func (HostFound) IsEvent()        {}
func (NodeFailed) IsEvent()       {}

// handle passes an event to whatever it concerns.
func (d *Driver) handle(event core.Event) {
	t := &d.turn
	switch e := event.(type) {
	case *core.RequestReceived:
		d.receiveRequest(e)
	case *core.ResponseReceived:
		d.receiveResult(e)
	case core.AppendLost:
		d.noteAppendLost(e)
	case core.SaveDone:
		d.noteSaved()
	case core.ChunkStored:
		if e.Complete != nil && e.Next > 0 {
			d.state.NoteReceived(e.Next)
			d.room.NoteReceived(e.Next)
		}
		was := feed.BeforeSnapshot(t)
		d.step(e)
		d.recordRetention(d.feed.NoteSnapshot(t, was, *proto.RetainedIn(e.Chunk.Request), e.Complete))
	case core.ChunkRead:
		d.state.NoteChunk(t, e)
		d.step(e)
	case core.ProcessPaused:
		excusePause(t, e.Late)
		d.leading.ExcusePause(t.Now, e.Late)
		d.step(e)
	case EntriesCompacted:
		d.noteCompacted(e)
	case PartialRemoved:
	case HostFound:
		d.hostFindings = e.Set
	case NodeFailed:
		t.Fail(e.Err)

	case *state.EntriesApplied:
		t.Applied = e.Index
		d.feed.NoteApplied(e.Index, e.Repeats, e.HasSessions)
		d.state.NoteApplied(e, d.room.Pressure(t, d.state.Stored(t)))
		d.commands.finish(t.Finished())
	case state.Restored:
		d.noteRestored(e)
	case state.RestoreFailed:
		d.state.NoteRestoreFailed(t, e.Err)
	case state.Captured:
		d.noteCaptured(e)
	case state.Written:
		d.noteWritten(e)
	case state.Synced:
		d.noteSynced(e)
	case state.RestoreSynced:
		d.noteDurable(e.Synced)
	case state.FilesRemoved:
		d.state.NoteRemoved()
		d.room.FilesChanged()
	case state.StreamSpooled:
		d.state.NoteSpooled(t.Now, e)
	case state.StreamClosed:
		d.state.NoteWritten(t, state.Written{})
	case state.SnapshotRequested:
		d.state.RequestSnapshot(t, e.Done)
	case state.ErasureRequested:
		d.trimCovered() // the snapshot may be older than the end of a claim, or than the settings
		d.state.RequestErasure(t, e.Done)
	case state.Erased:
		d.state.EndErasure(t, e.Err)
		d.room.FilesChanged()
	case state.BackupRequested:
		d.state.RequestBackup(t, e.Target)
	case compare.ChecksumComputed:
		d.state.EndTask()
		d.record(d.comparison.Publish(t, e))

	case space.Measured:
		d.noteMeasured(proto.DiskSpace(e))
	case space.Changed:
		d.room.FilesChanged()
	case space.OlderDropped:
		d.room.NoteDropped(t, e)
	case space.SaveRefused:
		d.room.NoteRefused(e.Batch)
	case rescue.ScrubDone:
		d.damage.NoteScrub(t, e.Damage)
	case rescue.ReadDamaged:
		d.damage.NoteRead(t, e.Read)
	case rescue.RepairAsked:
		d.damage.NoteRepairAsked(e.IsUnderWay)

	case membership.ChangeRequested:
		d.members.Change(d.memberFacts(), e)
		d.changeMembers()
	case membership.ChangeCancelled:
		d.members.Cancel(t, e.ID)
	case membership.IncarnationRequested:
		d.members.Ask(t, e)
	case membership.ObservationRequested:
		d.members.Observe(d.memberFacts(), e)
		d.changeMembers()
	case *membership.IntentAwaited:
		d.members.Await(t, e)
	case membership.IntentWaitCancelled:
		d.members.CancelWait(e.Wait)
	case standing.JoinChanged:
		d.standing.NoteJoin(e.IsOver)
	case leading.TransferRequested:
		d.leading.Request(t, e)
		d.resumeTransfer()

	case peers.InitialMembersNamed:
		d.peers.NoteInitialMembers(e.Members)
	case peers.OtherClustersFound:
		d.peers.NoteOtherClusters(t, e.Hosts)
	case sleep.NoticeReceived:
		d.receiveNotice(proto.RoutedNotice(e))
	case sleep.PeerReturned:
		d.sleep.BeginRollCall(t, e)

	case *reading.Wait:
		if lacksLeader := d.reads.Start(d.readFacts(), e); lacksLeader {
			d.leading.Hurry(t)
		}
	case reading.Cancelled:
		d.reads.Cancel(e.Wait)
	case *reading.Resolution:
		d.reads.Resolve(t, e)
	case reading.ResolveCancelled:
		d.reads.CancelResolution(e.Resolution)
	case *feed.Wait:
		d.feed.Start(t, e)
	case feed.Cancelled:
		d.feed.Cancel(e.Wait)
	case feed.Examined:
		d.feed.NoteExamined(t, e)
	case feed.RetainRequested:
		d.feed.Retain(t, e)

	case *restoring.Call:
		if e.Source != nil { // its staged backup is on the volume
			d.room.FilesChanged()
		}
		d.restore.Start(t, e)
	case restoring.Cancelled:
		d.restore.Fail(t, e.Call, e.Cause)
	case restoring.StagingChanged:
		d.restore.NoteStaging(t, e.By)
	case restoring.BackupChecked:
		d.state.EndTask()
		d.room.FilesChanged() // the state machine may have used the volume
		d.restore.NoteChecked(t, e)
	case restoring.PieceRead:
		d.restore.NotePiece(t, e)

	default:
		d.step(event)
	}
}
