package raft

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"runtime"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/vfs"
)

// loop is the [env] of a Node: the event loop, which turns the replica, and the goroutines that do
// its work. It decides nothing.
type loop struct {
	node  *Node
	epoch time.Time     // when the replica's clock was 0
	woken chan struct{} // holds one token while a turn is due

	closingViews sync.WaitGroup // views are closed between two disks too
	betweenDisks sync.WaitGroup // jobs of that kind
	calls        sync.WaitGroup // of peers and of Config.Admit, for procedures

	// Made anew for each disk.
	hasWorkers bool
	ctx        context.Context
	cancel     context.CancelFunc
	workers    sync.WaitGroup
	senders    map[NodeID]*sender
	saves      chan *SaveBatch  // one at a time
	applies    chan *applyTask  // one at a time
	books      chan addressBook // the newest one, until the transport has it
	newBook    chan struct{}    // the requests of this turn wait until it is closed; nil: they need not
	endWatch   context.CancelFunc
}

func newLoop(n *Node) *loop {
	return &loop{node: n, epoch: time.Now(), woken: make(chan struct{}, 1)}
}

// beginDisk starts the goroutines that run as long as the replica serves one disk.
func (l *loop) beginDisk() {
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.hasWorkers, l.senders, l.endWatch = true, map[NodeID]*sender{}, func() {}
	l.saves, l.applies, l.books = make(chan *SaveBatch, 1), make(chan *applyTask, 1), make(chan addressBook, 1)
	l.workers.Go(l.saveBatches)
	l.workers.Go(l.applyTasks)
	l.workers.Go(l.passOnBooks)
	l.workers.Go(l.scrub)
	l.workers.Go(l.watchLog)
	l.node.noteServing(l.node.replica.view().commit)
}

// releaseDisk ends all goroutines that use the disk, and waits for them. It returns what [replica.release] does.
func (l *loop) releaseDisk() (isIntact bool) {
	if !l.hasWorkers {
		return true
	}
	l.cancel()
	close(l.saves)
	close(l.applies)
	close(l.books)
	l.workers.Wait()
	l.hasWorkers, l.senders = false, nil
	return l.node.replica.release()
}

func (l *loop) closeDisk() bool {
	isIntact := l.releaseDisk()
	_ = l.node.closeStorage() // it is known to be damaged
	return isIntact
}

func (l *loop) openDisk(ctx context.Context) error {
	err := l.node.start(ctx)
	l.closingViews.Wait() // those of the last disk, before another view is captured
	return err
}

func (l *loop) dataDir() (vfs.FS, string) { return vfs.OS(), l.node.config.DataDir }
func (l *loop) listen() error             { return l.node.listen(Local{}) }

// serve turns the replica until it has stopped, and returns why.
func (l *loop) serve(ctx context.Context) error {
	r := l.node.replica
	defer context.AfterFunc(ctx, l.wake)()
	timer, timerAt := time.AfterFunc(time.Hour, l.wake), noAlarm
	defer timer.Stop()
	for {
		<-l.woken
		runtime.Gosched() // callers that were just answered may leave more for this batch
		if ctx.Err() != nil || l.node.toStop.Load() {
			r.stop(nil) // whatever else happened at the same moment
			return nil
		}
		l.newBook = nil
		alarm, err := r.turn()
		if r.hasStopped() {
			return err
		}
		if alarm != timerAt {
			timerAt = alarm
			l.setTimer(timer, alarm)
		}
	}
}

func (l *loop) setTimer(timer *time.Timer, at time.Duration) {
	if wait := at - l.now(); wait > 0 {
		timer.Reset(wait)
		return
	}
	l.wake() // a timer that is due at once can crash the race detector, see CONTRIBUTING.md
}

func (l *loop) now() time.Duration { return time.Since(l.epoch) }

func (l *loop) wake() {
	select {
	case l.woken <- struct{}{}:
	default:
	}
}

func (l *loop) random() uint64 { return drawNumber() }

// drawNumber returns a random odd number.
func drawNumber() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}

func (l *loop) save(batch *SaveBatch) { l.saves <- batch }

// saveBatches is the disk writer.
func (l *loop) saveBatches() {
	for batch := range l.saves {
		l.node.replica.saved(l.node.storage.Save(*batch))
	}
}

func (l *loop) apply(task *applyTask) { l.applies <- task }

// applyTasks is the applier's goroutine.
func (l *loop) applyTasks() {
	for task := range l.applies {
		l.node.replica.apply(task)
	}
}

// run gives a job its own goroutine.
func (l *loop) run(j job) {
	group := &l.workers
	switch j.kind {
	case jobCloseView:
		group = &l.closingViews
	case jobAdmit, jobCheckFiles:
		group = &l.calls
	case jobBetweenDisks:
		group = &l.betweenDisks
	}
	group.Go(func() { l.node.replica.post(j.do()) })
}

// addressBook says where other nodes listen.
type addressBook struct {
	peers map[NodeID]string
	seen  chan struct{} // closed once the transport has it
}

// updatePeers has the transport told where other nodes listen. Only the requests of the same turn
// wait for that.
func (l *loop) updatePeers(peers map[NodeID]string) {
	book := addressBook{peers, make(chan struct{})}
	select {
	case outdated := <-l.books:
		book.seen = outdated.seen
	default:
	}
	l.books <- book
	l.newBook = book.seen
	l.forgetSenders(peers)
}

// passOnBooks is the goroutine that tells the transport, because a user's transport may take long.
func (l *loop) passOnBooks() {
	for book := range l.books {
		if l.ctx.Err() == nil {
			l.node.transport.UpdatePeers(book.peers)
			l.node.checkListening(book.peers)
		}
		close(book.seen)
	}
}

func (l *loop) note(n note, shortage error) {
	fields := []zap.Field{zap.String("because", n.fact), zap.Uint64("term", uint64(n.term))}
	if n.peer != "" {
		fields = append([]zap.Field{zap.String("peer", string(n.peer))}, fields...)
	}
	if shortage != nil {
		fields = append(fields, zap.NamedError("disk", shortage))
	}
	level := zap.InfoLevel
	if n.isWarning {
		level = zap.WarnLevel
	}
	l.node.log.Log(level, n.action, fields...)
}

func (l *loop) warn(action string, err error) { l.node.log.Warn(action, zap.Error(err)) }

func (l *loop) showLeadership(leadership Leadership) { l.node.publish(leadership) }

func (l *loop) callBack(done callback, err error) {
	l.node.callbacks.add(func() { done(Result{}, err) })
}
