package raft

import (
	"context"
	"time"

	"github.com/raft/raft/internal/vfs"
)

// env is all that a [replica] knows of the world. A Node implements it with goroutines, and a
// simulation with a seeded scheduler. No method blocks, and none turns the replica. Results come back
// as events, through [replica.post].
type env interface {
	scheduler
	premises
	random() uint64 // odd, so that it can name a disk

	// updatePeers replaces the addresses of other nodes, before the requests that follow.
	updatePeers(addresses map[NodeID]string)
	// send sends a request, and posts answered. For entries it may post appendLost or appendUnsent.
	send(request)
	// call makes a call for a procedure, until ctx ends, and passes the outcome to done. It also works between
	// two disks.
	call(ctx context.Context, a askPeer, done func(*ForwardResponse, error))
	// closeStream gives up the entries that are on their way to a peer, and closeStreams those to all.
	closeStream(peer NodeID)
	closeStreams()
	// watchLeader posts leaderGone if it finds that the process of a leader has ended. It replaces the
	// watch before. A term of 0 only ends that.
	watchLeader(term Term, leader NodeID, disk uint64)

	// beginDisk prepares for the work on a disk. It is called before the first turn that serves it.
	beginDisk()
	// save makes a batch durable, and then calls [replica.saved]. One is under way at a time.
	save(*SaveBatch)
	// apply calls [replica.apply]. One task is under way at a time.
	apply(*applyTask)
	// run does a job, and posts its result. Any goroutine may call it.
	run(job)

	// note logs a line. shortage is why the disk does not answer, if that is known.
	note(n note, shortage error)
	// warn logs a failure that the replica can live with. Any goroutine may call it.
	warn(action string, err error)
	showLeadership(Leadership)
	// callBack passes an error to a callback, which must not hold up the turn. Any goroutine may call it.
	callBack(done callback, err error)
}

// scheduler is the part of an [env] that any goroutine may use.
type scheduler interface {
	now() time.Duration // on a monotonic clock
	wake()              // has the replica turn soon
}

// premises is the part of an [env] that a repair needs. Its methods may block, so only jobs call them.
type premises interface {
	dataDir() (vfs.FS, string)
	// checkFiles returns what a pass of [replica.scrub] at full speed has found within maxAge.
	checkFiles(ctx context.Context, maxAge time.Duration) error
	// closeDisk waits for all work on the disk, and closes its storage. It returns what [replica.release] does.
	closeDisk() (isIntact bool)
	// listen has requests of peers delivered, unless they are already.
	listen() error
	// openDisk opens the storage, and calls [replica.start].
	openDisk(context.Context) error
}

// job is work that may block, other than saving and applying. Jobs run in any order, or at once.
type job struct {
	kind jobKind
	do   func() driverEvent // may return nil
}

type jobKind uint8

const (
	jobRead      jobKind = iota // reads entries, or a chunk of a snapshot, for a follower
	jobWriteView                // writes a snapshot or a backup, or computes a checksum
	jobReceive                  // stores a chunk of a snapshot, or removes a partial one
	jobCloseFile                // may free the space of a snapshot
	jobCloseView                // also comes between two disks, and after the stop
	jobAnswer                   // calls proposers in place of an applier whose goroutine has exited
	jobDirectory                // changes the data directory beside the log

	// These do not belong to a disk.
	jobAdmit        // calls Config.Admit
	jobCheckFiles   // waits for a pass over the files
	jobBetweenDisks // closes a damaged disk, moves its files, or opens the next one
)

// Leadership says which node leads, as far as one node knows.
type Leadership struct {
	Term    Term
	Leader  NodeID // empty if not known
	Address string // of the leader; empty if not known
	IsSelf  bool   // this node leads
}

// The results of an env's work. Any goroutine may report them.

// answered reports the response to a request that is not an AppendEntries, or why there is none.
func (r *replica) answered(sent request, response peerResponse, err error) {
	r.post(answered{sent.to, sent.term, sent.message, response, err})
}

// appendAnswered reports the response to an AppendEntries of a term.
func (r *replica) appendAnswered(peer NodeID, term Term, response *AppendResponse) {
	r.post(answered{from: peer, term: term, response: response})
}

// appendLost reports that some AppendEntries of a term, or their responses, were lost.
func (r *replica) appendLost(peer NodeID, term Term, err error) { r.post(appendLost{peer, term, err}) }

// appendUnsent reports that the stream to a peer had no room for a request.
func (r *replica) appendUnsent(peer NodeID, m *AppendEntries) {
	r.post(appendUnsent{peer, m.Term, m.PrevLogIndex})
}

// leaderEnded reports that the process of a term's leader has ended.
func (r *replica) leaderEnded(term Term) { r.post(leaderGone{term}) }
