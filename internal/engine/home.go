package engine

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap/zapcore"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/transport"
)

// home is what a Node runs on: a directory and a transport that it owns, or those of a [Host]. Nothing else
// distinguishes the two kinds of nodes.
type home interface {
	newRunner(*loop) runner
	wrapLog(queue zapcore.Core) zapcore.Core
	epoch() time.Time // when the clock of a new replica was 0

	// These are called by Run, and by the jobs between two disks. They may block.

	// checkTransport reports why the transport cannot serve this node, before anything is stored.
	checkTransport(context.Context, []proto.Member) error
	// openStorage also returns the ticket of a repair that has not ended, or nil.
	openStorage() (store.Storage, *proto.Ticket, error)
	// closeStorage closes what openStorage has opened. With isAbandoned it leaves the files as they are.
	closeStorage(isAbandoned bool) error
	// listen has the requests of peers delivered, and may be called again. disk is nil between two disks.
	listen(disk *startedDisk) error
	// stopListening ends that for good. cause is why the node has stopped.
	stopListening(ctx context.Context, cause error) error
	// configuredPeers returns the addresses that the user has given for this start.
	configuredPeers() map[proto.NodeID]string
	// addresses returns the feed of the transport.
	addresses() *addressFeed
	directory() replica.Directory
	// prepareScrub makes sure that the node's scrubber runs.
	prepareScrub()

	// These are called by the event loop, and do not block.

	// beginDisk may start workers of the loop. After endDisk they must end, and awaitSave follows.
	beginDisk()
	endDisk()
	awaitSave()
	save(proto.SaveBatch)
	// watchLeader has the end of a leader's process reported to the replica, until stop is called.
	watchLeader(tcp *transport.TCP, term proto.Term, leader proto.NodeID, incarnation uint64) (stop func())

	// end is the last call, with the result of Run.
	end(err error)
}

// startedDisk is what a replica has found in its storage.
type startedDisk struct {
	fingerprint [16]byte
	incarnation uint64
}

// addressFeed passes the addresses of peers to a transport in the background, because a user's transport may take long.
type addressFeed struct {
	mu       sync.Mutex       // held while sending
	books    chan addressBook // the newest one, until the transport has it
	seen     chan struct{}    // of the newest one; nil before the first
	isClosed bool             // late results of calls may still change an address
}

// addressBook says where other nodes listen.
type addressBook struct {
	peers map[proto.NodeID]string
	seen  chan struct{} // closed once the transport has it
}

func newAddressFeed() *addressFeed { return &addressFeed{books: make(chan addressBook, 1)} }

// send replaces the addresses that wait for the transport.
func (f *addressFeed) send(peers map[proto.NodeID]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isClosed {
		return
	}
	select {
	case <-f.books: // its waiters get these addresses instead
	default:
		f.seen = make(chan struct{})
	}
	f.books <- addressBook{peers, f.seen}
}

// undelivered returns a channel that is closed once the transport has what was sent so far, or nil if it has all.
func (f *addressFeed) undelivered() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-f.seen:
		return nil
	default:
		return f.seen
	}
}

// await returns once that channel is closed, or ctx has ended.
func (f *addressFeed) await(ctx context.Context) {
	if delivered := f.undelivered(); delivered != nil {
		select {
		case <-delivered:
		case <-ctx.Done():
		}
	}
}

// run calls update until the feed is closed. Once ctx has ended it drops the addresses.
func (f *addressFeed) run(ctx context.Context, update func(map[proto.NodeID]string)) {
	for book := range f.books {
		func() {
			defer close(book.seen) // also if the transport ends this goroutine
			if ctx.Err() == nil {
				update(book.peers)
			}
		}()
	}
}

func (f *addressFeed) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isClosed = true
	close(f.books)
}
