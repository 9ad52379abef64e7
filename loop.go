package raft

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"runtime"
	"sync"
	"time"

	"go.uber.org/zap"
)

// loop is the [env] of a Node: the event loop, which turns the replica, and the goroutines that do
// its work. It decides nothing.
type loop struct {
	node  *Node
	epoch time.Time     // when the replica's clock was 0
	woken chan struct{} // holds one token while a turn is due

	closingViews sync.WaitGroup // views are closed between two disks too

	// Made anew for each disk.
	ctx      context.Context
	cancel   context.CancelFunc
	workers  sync.WaitGroup
	senders  map[NodeID]*sender
	saves    chan *SaveBatch  // one at a time
	applies  chan *applyTask  // one at a time
	books    chan addressBook // the newest one, until the transport has it
	newBook  chan struct{}    // the requests of this turn wait until it is closed; nil: they need not
	endWatch context.CancelFunc
}

func newLoop(n *Node) *loop {
	return &loop{node: n, epoch: time.Now(), woken: make(chan struct{}, 1)}
}

// startWorkers starts the goroutines that run as long as the replica serves one disk.
func (l *loop) startWorkers() {
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.senders, l.endWatch = map[NodeID]*sender{}, func() {}
	l.saves, l.applies, l.books = make(chan *SaveBatch, 1), make(chan *applyTask, 1), make(chan addressBook, 1)
	l.workers.Go(l.saveBatches)
	l.workers.Go(l.applyTasks)
	l.workers.Go(l.passOnBooks)
}

// startBackground starts the goroutines that watch the files, and make the node the member that its
// Config describes.
func (l *loop) startBackground() {
	n := l.node
	_, nextPass := n.scrubber.Last()
	l.workers.Go(l.scrub)
	l.workers.Go(l.watchLog)
	l.workers.Go(func() {
		if t := n.repair.ticket; t != nil && !n.comeBack(l.ctx, t) {
			return
		}
		if n.config.Repair {
			l.workers.Go(func() { l.watchFiles(nextPass) })
		}
		n.enroll(l.ctx)
	})
}

// stopWorkers ends all goroutines that use the disk, and waits for them.
func (l *loop) stopWorkers() {
	l.cancel()
	close(l.saves)
	close(l.applies)
	close(l.books)
	l.workers.Wait()
	l.senders = nil
}

// serve turns the replica until it has stopped or left its disk, and returns why.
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
		if err != nil {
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
	if j.kind == jobCloseView {
		group = &l.closingViews
	}
	group.Go(func() {
		if result := j.do(); !l.resignsOver(result) {
			l.node.replica.post(result)
		}
	})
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
