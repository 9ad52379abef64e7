package replica

import (
	"context"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// These aliases let an Env use the types of package core without importing it.
type (
	CoreSettings   = core.Settings
	DriverSettings = driver.Settings
	Request        = core.Request
	ApplyTask      = driver.ApplyTask
	LogLine        = core.LogLine
	Caller         = driver.Caller
	Tuning         = driver.Tuning
)

// Env is all that a [Replica] knows of the world. A Node implements it with goroutines, and a
// simulation with a seeded scheduler. No method for its turns blocks, and none turns the replica. Results come back
// as events, through [Replica.Post].
type Env interface {
	scheduler
	RepairEnv
	Random() uint64 // odd, so that it can be an incarnation; any goroutine may call it

	// UpdatePeers replaces the addresses that the transport of a node without a host uses. Any goroutine may call it.
	UpdatePeers(addresses map[proto.NodeID]string)
	// NamePeers says whom the requests that follow may go to. They wait until the transport has the addresses.
	NamePeers(map[proto.NodeID]proto.Candidates)
	// Send sends a request, and reports the result with [Replica.Answered]. For entries it uses
	// [Replica.AppendAnswered], [Replica.AppendLost] or [Replica.AppendUnsent]. Before that it may report [Replica.BytesMoved].
	Send(core.Request)
	// Call makes a call for a procedure, until ctx ends, and passes the outcome to done. It also works between
	// two disks.
	Call(ctx context.Context, a procedure.AskPeer, done func(*proto.ForwardResponse, error))
	// CloseStream gives up the entries that are on their way to a peer, and CloseStreams those to all.
	CloseStream(peer proto.NodeID)
	CloseStreams()
	// WatchLeader posts LeaderEnded if it finds that the process of a leader has ended. It replaces the
	// watch before. A term of 0 only ends that.
	WatchLeader(term proto.Term, leader proto.NodeID, incarnation uint64)

	// BeginDisk prepares for the work on a disk. It is called before the first turn that serves it.
	BeginDisk()
	// Save makes a batch durable, and then calls [Replica.Saved]. One is under way at a time.
	Save(proto.SaveBatch)
	// Apply calls [Replica.Apply]. One task is under way at a time.
	Apply(driver.ApplyTask)
	// Run does a job, and posts its result. Any goroutine may call it.
	Run(Job)

	// Log logs a line. shortage is why the disk does not answer, if that is known.
	Log(n core.LogLine, shortage error)
	// Warn logs a failure that does not stop the replica. Any goroutine may call it.
	Warn(action string, err error)
	// PublishLeadership reports a change of the leader or the term.
	PublishLeadership(Leadership)
	// CallBack passes an outcome to a callback, which must not hold up the turn. Any goroutine may call it.
	CallBack(done Caller, result proto.Result, err error)
}

// scheduler is the part of an [Env] that any goroutine may use.
type scheduler interface {
	CallerEnv
	Now() time.Duration // on a monotonic clock
	Wake()              // has the replica turn soon
}

// CallerEnv is the part of an [Env] that the blocking calls of a replica need. They run on the goroutines of their
// callers, and wait in no other way. So a simulation can run them as coroutines.
type CallerEnv interface {
	// Wait receives from one of the channels, which may be nil, and returns that one. It returns nil once limit has
	// passed, unless that is NoAlarm.
	Wait(limit time.Duration, a, b, c <-chan struct{}) <-chan struct{}
	// AfterFunc is [context.AfterFunc].
	AfterFunc(ctx context.Context, f func()) (stop func() bool)
	// Date returns the time of day, which decides nothing.
	Date() time.Time
}

// RepairEnv is the part of an [Env] that a repair needs. Its methods may block, so only jobs call them.
type RepairEnv interface {
	DataDir() Directory
	// CheckFiles returns the result of a [Replica.Scrub] at full speed that has ended within maxAge.
	CheckFiles(ctx context.Context, maxAge time.Duration) error
	// CloseDisk waits for all work on the disk, and closes its storage. It returns what [Replica.Release] does.
	CloseDisk() (isIntact bool)
	// Listen starts to deliver the requests of peers, unless it already does.
	Listen() error
	// OpenDisk opens the storage, and calls [Replica.Start].
	OpenDisk(context.Context) error
}

// Directory is where a replica keeps its files.
type Directory struct {
	FS   vfs.FS
	Path string

	// These are set if the log is a part of a host's, and so lies elsewhere.
	LastState  func() []byte // the encoded hard state
	DiscardLog func() error
}

// Job is work that may block, other than saving and applying. Jobs run in any order, or at once.
type Job struct {
	Kind JobKind
	Do   func() core.Event // may return nil
}

// JobKind says what a [Job] does, so that an env can choose where it runs and when to wait for it.
type JobKind uint8

const (
	JobRead      JobKind = iota // reads entries, or a chunk of a snapshot, for a follower
	JobWriteView                // writes a snapshot or a backup, or computes a checksum
	JobReceive                  // stores a chunk of a snapshot, or removes a partial one
	JobSpace                    // measures disk space, or frees some
	jobCloseFile                // may free the space of a snapshot
	JobCloseView                // also comes between two disks, and after the stop
	jobAnswer                   // calls proposers in place of an applier whose goroutine has exited
	jobDirectory                // changes the data directory beside the log

	// These do not belong to a disk.
	JobAdmit        // calls Config.Admit
	JobCheckFiles   // waits for a scrub
	JobBetweenDisks // closes a damaged disk, moves its files, or opens the next one
)

// Leadership mirrors the type of that name in package raft, which documents it.
type Leadership struct {
	Term    proto.Term
	Leader  proto.NodeID
	Address string
	IsSelf  bool
}

// The results of an env's work. Any goroutine may report them.

// Answered reports the response to a request that is not an AppendEntries, or why there is none.
func (r *Replica) Answered(sent core.Request, response proto.PeerResponse, err error) {
	if proto.AsksForIncarnation(sent.Message) && r.Routes.Address(sent.To) != sent.Address { // either address may have answered
		response, err = nil, proto.ErrAddressChanged
	}
	if call, _ := sent.Message.(*proto.ForwardRequest); err == nil && call != nil && call.Kind == proto.ForwardProbe {
		r.Routes.NoteHeard(sent.To, sent.Address)
	} else {
		r.Routes.NoteResult(sent.To, sent.Address, err)
	}
	postCopy(&r.Inbox, &r.Inbox.responses, core.ResponseReceived{From: sent.To, Address: sent.Address, Term: sent.Term, Request: sent.Message, Response: response, Err: err})
}

// AppendAnswered reports the response to an AppendEntries of a term.
func (r *Replica) AppendAnswered(peer proto.NodeID, term proto.Term, response *proto.AppendResponse) {
	postCopy(&r.Inbox, &r.Inbox.responses, core.ResponseReceived{From: peer, Term: term, Response: response})
}

// BytesMoved reports that entries or a chunk of a term are slow to arrive, and on their way.
func (r *Replica) BytesMoved(peer proto.NodeID, term proto.Term) {
	r.Post(core.BytesMoved{To: peer, Term: term})
}

// AppendLost reports that some AppendEntries of a term, or their responses, were lost.
func (r *Replica) AppendLost(peer proto.NodeID, term proto.Term, err error) {
	r.Post(core.AppendLost{To: peer, Term: term, Err: err})
}

// AppendUnsent reports that the stream to a peer had no capacity for a request.
func (r *Replica) AppendUnsent(peer proto.NodeID, m *proto.AppendEntries) {
	r.Post(core.AppendUnsent{To: peer, Term: m.Term, Prev: m.PrevLogIndex})
}

// LeaderEnded reports that the process of a term's leader has ended.
func (r *Replica) LeaderEnded(term proto.Term) { r.Post(core.LeaderEnded{Term: term}) }
