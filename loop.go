package raft

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"runtime"
	"sync"
	"time"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/vfs"
)

// loop is the [replica.Env] of a Node: the event loop, which turns the replica, and the goroutines that do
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
	saves      chan SaveBatch         // one at a time
	applies    chan replica.ApplyTask // one at a time
	books      chan addressBook       // the newest one, until the transport has it
	newBook    chan struct{}          // the requests of this turn wait until it is closed; nil: they need not
	endWatch   context.CancelFunc
}

func newLoop(n *Node) *loop {
	return &loop{node: n, epoch: time.Now(), woken: make(chan struct{}, 1)}
}

// BeginDisk starts the goroutines that run as long as the replica serves one disk.
func (l *loop) BeginDisk() {
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.hasWorkers, l.senders, l.endWatch = true, map[NodeID]*sender{}, func() {}
	l.saves, l.applies, l.books = make(chan SaveBatch, 1), make(chan replica.ApplyTask, 1), make(chan addressBook, 1)
	l.workers.Go(l.saveBatches)
	l.workers.Go(l.applyTasks)
	l.workers.Go(l.updateAddresses)
	l.workers.Go(l.scrub)
	l.workers.Go(l.watchLog)
	l.node.noteServing(l.node.replica.View().Commit)
}

// releaseDisk ends all goroutines that use the disk, and waits for them. It returns what [replica.Replica.Release] does.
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
	return l.node.replica.Release()
}

func (l *loop) CloseDisk() bool {
	isIntact := l.releaseDisk()
	_ = l.node.closeStorage() // it is known to be damaged
	return isIntact
}

func (l *loop) OpenDisk(ctx context.Context) error {
	err := l.node.start(ctx)
	l.closingViews.Wait() // those of the last disk, before another view is captured
	return err
}

func (l *loop) DataDir() (vfs.FS, string) { return vfs.OS(), l.node.config.DataDir }
func (l *loop) Listen() error             { return l.node.listen(Local{}) }

// serve turns the replica until it has stopped, and returns why.
func (l *loop) serve(ctx context.Context) error {
	r := l.node.replica
	defer context.AfterFunc(ctx, l.Wake)()
	timer, timerAt := time.AfterFunc(time.Hour, l.Wake), replica.NoAlarm
	defer timer.Stop()
	for {
		<-l.woken
		if r.IsCrowded() {
			runtime.Gosched() // callers that were just answered may leave more for this batch
		}
		if ctx.Err() != nil || l.node.mustStop.Load() {
			r.Stop(nil) // whatever else happened at the same moment
			return nil
		}
		l.newBook = nil
		alarm, err := r.Turn()
		if r.HasStopped() {
			return err
		}
		if alarm != timerAt {
			timerAt = alarm
			l.setTimer(timer, alarm)
		}
	}
}

func (l *loop) setTimer(timer *time.Timer, at time.Duration) {
	if wait := at - l.Now(); wait > 0 {
		timer.Reset(wait)
		return
	}
	l.Wake() // a timer that is due at once can crash the race detector, see docs/test-tools.md
}

func (l *loop) Now() time.Duration { return time.Since(l.epoch) }

func (l *loop) Wake() {
	select {
	case l.woken <- struct{}{}:
	default:
	}
}

func (l *loop) Random() uint64 { return randomOdd() }

// randomOdd returns a random odd number.
func randomOdd() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}

func (l *loop) Save(batch SaveBatch) { l.saves <- batch }

// saveBatches is the disk writer.
func (l *loop) saveBatches() {
	for batch := range l.saves {
		l.node.replica.Saved(l.node.storage.Save(batch))
	}
}

func (l *loop) Apply(task replica.ApplyTask) { l.applies <- task }

// applyTasks is the applier's goroutine.
func (l *loop) applyTasks() {
	for task := range l.applies {
		l.node.replica.Apply(task)
	}
}

// Run gives a job its own goroutine.
func (l *loop) Run(j replica.Job) {
	group := &l.workers
	switch j.Kind {
	case replica.JobCloseView:
		group = &l.closingViews
	case replica.JobAdmit, replica.JobCheckFiles:
		group = &l.calls
	case replica.JobBetweenDisks:
		group = &l.betweenDisks
	}
	group.Go(func() { l.node.replica.Post(j.Do()) })
}

// addressBook says where other nodes listen.
type addressBook struct {
	peers map[NodeID]string
	seen  chan struct{} // closed once the transport has it
}

// UpdatePeers passes the addresses of other nodes to the transport, in the background. Only the requests of the same turn
// wait for that.
func (l *loop) UpdatePeers(peers map[NodeID]string) {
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

// updateAddresses is the goroutine that calls UpdatePeers, because a user's transport may take long.
func (l *loop) updateAddresses() {
	for book := range l.books {
		if l.ctx.Err() == nil {
			l.node.transport.UpdatePeers(book.peers)
			l.node.checkListening(book.peers)
		}
		close(book.seen)
	}
}

func (l *loop) Log(n replica.LogLine, shortage error) {
	fields := []zap.Field{zap.String("because", n.Fact), zap.Uint64("term", uint64(n.Term))}
	if n.Peer != "" {
		fields = append([]zap.Field{zap.String("peer", string(n.Peer))}, fields...)
	}
	if shortage != nil {
		fields = append(fields, zap.NamedError("disk", shortage))
	}
	level := zap.InfoLevel
	if n.IsWarning {
		level = zap.WarnLevel
	}
	l.node.log.Log(level, n.Action, fields...)
}

func (l *loop) Warn(action string, err error) { l.node.log.Warn(action, zap.Error(err)) }

func (l *loop) PublishLeadership(leadership replica.Leadership) {
	l.node.publish(Leadership(leadership))
}

func (l *loop) CallBack(done replica.Caller, err error) {
	l.node.callbacks.add(func() { done.Complete(proto.Result{}, err) })
}
