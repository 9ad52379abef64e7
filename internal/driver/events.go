package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// AwaitedEvent is an event whose outcome a caller waits for.
type AwaitedEvent interface {
	core.Event
	Waiter() Done
}

// The events of the driver, in addition to those of the core.
type (
	// EntriesApplied reports that the state machine has applied the entries of the current task up to Index.
	EntriesApplied struct {
		Index proto.Index
		Bytes int  // of applied entries that no earlier event has counted
		Done  bool // the whole task is applied

		Repeats []proto.Index // commands of sessions that were not executed, and that no earlier event has listed
	}
	// SnapshotRestored reports that the state machine has restored a snapshot.
	SnapshotRestored struct {
		ID     proto.EntryID
		Size   uint64
		Synced StateSynced // of a DurableStateMachine
	}
	// PartialRemoved reports that the store has carried out ImmediateEffects.DiscardPartialUpTo.
	PartialRemoved struct{}
	// ScrubDone reports the end of a pass over the files.
	ScrubDone struct{ Damage error }
	// OtherClustersFound lists the hosts that serve another cluster under the number of this node's group, sorted.
	OtherClustersFound struct{ Hosts []proto.NodeID }
	// HostFound replaces the findings about its host that hold for this node.
	HostFound struct{ finding.Set }
	// RepairAsked sets Driver.asksForRepair.
	RepairAsked struct{ IsUnderWay bool }
	// NodeFailed reports an error of a goroutine that stops the node.
	NodeFailed struct{ Err error }
	// SnapshotWritten reports the result of writing a captured state.
	SnapshotWritten proto.WriteResult
)

func (*EntriesApplied) IsEvent()      {}
func (BackupRequested) IsEvent()      {}
func (StateCaptured) IsEvent()        {}
func (ChangeCancelled) IsEvent()      {}
func (ChangeRequested) IsEvent()      {}
func (ChecksumComputed) IsEvent()     {}
func (IncarnationRequested) IsEvent() {}
func (NodeFailed) IsEvent()           {}
func (*IntentAwaited) IsEvent()       {}
func (IntentWaitCancelled) IsEvent()  {}
func (JoinAsked) IsEvent()            {}
func (JoinChanged) IsEvent()          {}
func (LeaveRequested) IsEvent()       {}
func (ObservationRequested) IsEvent() {}
func (EntriesCompacted) IsEvent()     {}
func (PartialRemoved) IsEvent()       {}
func (ReadCancelled) IsEvent()        {}
func (*ReadWait) IsEvent()            {}
func (RepairAsked) IsEvent()          {}
func (ResolveCancelled) IsEvent()     {}
func (ResolveRequested) IsEvent()     {}
func (RestoreFailed) IsEvent()        {}
func (SnapshotRestored) IsEvent()     {}
func (OtherClustersFound) IsEvent()   {}
func (HostFound) IsEvent()            {}
func (ScrubDone) IsEvent()            {}
func (SnapshotRequested) IsEvent()    {}
func (SnapshotWritten) IsEvent()      {}
func (StateSynced) IsEvent()          {}
func (TransferRequested) IsEvent()    {}
func (*RestoreCall) IsEvent()         {}
func (RestoreCancelled) IsEvent()     {}
func (StagingChanged) IsEvent()       {}
func (BackupChecked) IsEvent()        {}
func (PieceRead) IsEvent()            {}

// handle handles one event. Events for the core are checked first and then passed on.
func (d *Driver) handle(now time.Duration, event core.Event) {
	switch e := event.(type) {
	case *core.RequestReceived:
		d.receiveRequest(now, e)
	case *core.ResponseReceived:
		d.receiveResult(now, e)
	case core.AppendLost:
		d.handleAppendLost(now, e)
	case core.ProcessPaused:
		d.excusePause(now, e.Late)
		d.step(now, event)
	case core.SaveDone:
		d.handleSaveDone(now)
	case *EntriesApplied:
		d.applied = e.Index
		d.feed.repeats.Add(e.Index, e.Repeats)
		d.applying, d.compaction.fresh = !e.Done, false
		d.advanceMark(e.Bytes)
		d.finishBatches()
	case SnapshotRestored:
		d.handleRestored(e)
		d.finishBatches()
	case EntriesCompacted:
		d.handleEntriesCompacted(e)
	case RestoreFailed:
		d.handleRestoreFailed(now, e.Err)
	case StateCaptured:
		d.handleCaptured(now, e)
	case ChecksumComputed:
		d.applying = false
		d.handleChecksumComputed(now, e)
	case StateSynced:
		d.handleSynced(now, e)
	case RestoreSynced:
		d.noteDurable(e.StateSynced)
	case FilesRemoved:
		d.handleFilesRemoved()
	case StreamSpooled:
		d.handleSpooled(now, e)
	case StreamClosed:
		d.stream.phase = streamClosed
	case core.ChunkStored:
		if e.Complete != nil && e.Next > 0 {
			d.compaction.size, d.pin.received = e.Next, e.Next
		}
		d.step(now, e)
	case core.ChunkRead:
		d.handleChunkRead(now, e)
	case SnapshotWritten:
		d.handleSnapshotWritten(now, e)
	case SnapshotRequested:
		d.handleSnapshotRequested(e)
	case BackupRequested:
		d.handleBackupRequested(e)
	case ChangeRequested:
		d.handleChangeRequested(now, e)
	case ChangeCancelled:
		d.handleChangeCancelled(e)
	case IncarnationRequested:
		d.handleIncarnationRequested(now, e)
	case ObservationRequested:
		d.handleObservationRequested(now, e)
	case *IntentAwaited:
		d.handleIntentAwaited(now, e)
	case IntentWaitCancelled:
		d.handleIntentWaitCancelled(e)
	case SpaceMeasured:
		d.handleSpaceMeasured(now, proto.DiskSpace(e))
	case SpaceChanged:
		d.space.FilesChanged()
	case NoticeReceived:
		d.handleNotice(now, proto.RoutedNotice(e))
	case PeerReturned:
		d.handlePeerReturned(now, e)
	case OlderDropped:
		d.handleOlderDropped(now, e)
	case SaveRefused:
		d.handleSaveRefused(e.Batch)
	case PartialRemoved:
	case OtherClustersFound:
		d.handleOtherClustersFound(e)
	case HostFound:
		d.hostFindings = e.Set
	case ScrubDone:
		d.handleScrubDone(now, e)
	case ReadDamaged:
		d.handleReadDamaged(now, e)
	case DamageReplaced:
		d.handleDamageReplaced(now, e)
	case JoinAsked:
		d.handleJoinAsked(e)
	case JoinChanged:
		d.reconfiguration.hasJoined = e.IsOver
	case AddressInUse:
		d.addresses.RecordInUse(e.ID, e.Address)
	case InitialMembersNamed:
		d.addresses.RecordInitialMembers(e.Members)
	case RepairAsked:
		d.asksForRepair = e.IsUnderWay
	case TransferRequested:
		d.handleTransferRequested(now, e)
	case LeaveRequested:
		d.handleLeaveRequested(now, e)
	case *ReadWait:
		d.handleRead(now, e)
	case ReadCancelled:
		d.handleReadCancelled(e)
	case ResolveRequested:
		d.handleResolveRequested(e)
	case ResolveCancelled:
		d.handleResolveCancelled(e)
	case *FeedWait:
		d.handleFeedWait(e)
	case FeedCancelled:
		d.handleFeedCancelled(e)
	case Examined:
		d.handleExamined(e)
	case RetainRequested:
		d.handleRetainRequested(e)
	case *RestoreCall:
		d.handleRestoreCall(e)
	case RestoreCancelled:
		d.failRestore(e.Call, e.Cause)
	case StagingChanged:
		d.staging.count = max(0, d.staging.count+e.By) // it may have begun on an earlier disk
		d.staging.until = now + d.core.ElectionTimeout()
	case BackupChecked:
		d.handleBackupChecked(e)
	case PieceRead:
		d.handlePieceRead(e)
	case NodeFailed:
		_ = d.core.Fail(e.Err)
	default:
		d.step(now, event)
	}
}
