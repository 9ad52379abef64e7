package engine

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// loop is the [replica.Env] of a Node: the event loop, which turns the replica, and the goroutines that do
// its work. It decides nothing.
type loop struct {
	node   *Node
	epoch  time.Time // when the replica's clock was 0
	runner runner

	replica *replica.Replica // the node has these two as well, but a turn should not have to load it
	home    home

	running  context.Context // that of Run
	mustStop atomic.Bool
	timer    *time.Timer
	timerAt  time.Duration

	closingViews sync.WaitGroup // views are closed between two disks too
	betweenDisks sync.WaitGroup // jobs of that kind
	calls        sync.WaitGroup // of peers and of Config.Admit, for procedures

	// Made anew for each disk.
	hasWorkers bool
	ctx        context.Context
	cancel     context.CancelFunc
	workers    sync.WaitGroup
	senders    []*sender
	newBook    <-chan struct{} // the requests of this turn wait until it is closed; nil: they need not
	endWatch   func()
}

func newLoop(n *Node) *loop {
	l := &loop{node: n, home: n.home, epoch: n.home.epoch()}
	l.runner = n.home.newRunner(l)
	return l
}

// BeginDisk starts the goroutines that run as long as the replica serves one disk.
func (l *loop) BeginDisk() {
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.hasWorkers, l.endWatch = true, func() {}
	l.node.forgetFindings()
	l.runner.beginApplying()
	l.home.beginDisk()
	l.node.starting.Do(func() { close(l.node.started) })
}

// releaseDisk ends all goroutines that use the disk, and waits for them. It returns what [replica.Replica.Release] does.
func (l *loop) releaseDisk() (isIntact bool) {
	if !l.hasWorkers {
		return true
	}
	l.cancel()
	l.endWatch()
	l.runner.endApplying()
	l.home.endDisk()
	l.workers.Wait()
	l.home.awaitSave()
	l.hasWorkers, l.senders = false, nil
	l.closingViews.Wait()
	l.workers.Go(func() { isIntact = l.replica.Release() }) // it may call the state machine, which may exit its goroutine
	l.workers.Wait()
	return isIntact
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

func (l *loop) DataDir() replica.Directory { return l.home.directory() }
func (l *loop) Listen() error              { return l.home.listen(nil) }

// serve turns the replica until it has stopped, and then calls ended. On a host it returns at once.
func (l *loop) serve(ctx context.Context, ended func()) {
	stopWatching := context.AfterFunc(ctx, l.Wake)
	l.timer, l.timerAt = time.AfterFunc(time.Hour, l.Wake), replica.NoAlarm
	l.running = ctx
	l.runner.serve(func() {
		l.timer.Stop()
		stopWatching()
		ended()
	})
}

// turn turns the replica once, or stops it.
func (l *loop) turn() (goesOn bool) {
	r := l.replica
	if l.running.Err() != nil || l.mustStop.Load() {
		r.Stop(hostFailureIn(l.running)) // whatever else happened at the same moment
		return false
	}
	l.newBook = nil
	alarm, _ := r.Turn() // the error is the cause of the stop, or of a repair
	if r.HasStopped() {
		return false
	}
	if alarm != l.timerAt {
		l.setTimer(alarm)
	}
	return true
}

func (l *loop) setTimer(at time.Duration) {
	l.timerAt = at
	if at == replica.NoAlarm {
		l.timer.Stop()
		return
	}
	if wait := at - l.Now(); wait > 0 {
		l.timer.Reset(wait)
		return
	}
	l.Wake() // a timer that is due at once can crash the race detector, see .ci/retry-race
}

func (l *loop) Now() time.Duration { return time.Since(l.epoch) }

func (l *loop) Wake() { l.runner.wake() }

func (l *loop) Random() uint64 { return RandomOdd() }

// RandomOdd returns a random odd number.
func RandomOdd() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}

func (l *loop) Save(batch proto.SaveBatch) { l.home.save(batch) }

func (l *loop) Apply(task replica.ApplyTask) { l.runner.apply(task) }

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
	group.Go(func() { l.replica.Post(j.Do()) })
}

// UpdatePeers passes the addresses of other nodes to the transport, in the background.
func (l *loop) UpdatePeers(peers map[proto.NodeID]string) { l.home.addresses().send(peers) }

// NamePeers has only the requests of the same turn wait for that.
func (l *loop) NamePeers(peers map[proto.NodeID]proto.Candidates) {
	l.newBook = l.home.addresses().undelivered()
	l.forgetSenders(peers)
}

func (l *loop) Log(n replica.LogLine, shortage error) {
	level := zap.InfoLevel
	if n.IsWarning {
		level = zap.WarnLevel
	}
	line := l.node.log.Check(level, n.Action)
	if line == nil {
		return
	}
	fields := []zap.Field{zap.String("because", n.Fact), zap.Uint64("term", uint64(n.Term))}
	if n.Peer != "" {
		fields = append([]zap.Field{zap.String("peer", string(n.Peer))}, fields...)
	}
	if shortage != nil {
		fields = append(fields, zap.NamedError("disk", shortage))
	}
	line.Write(fields...)
}

func (l *loop) Warn(action string, err error) { l.node.log.Warn(action, zap.Error(err)) }

func (l *loop) CallBack(done replica.Caller, result proto.Result, err error) {
	l.node.callbacks.add(func() { done.Complete(result, err) })
}

// Call implements [replica.Env].
func (l *loop) Call(ctx context.Context, a procedure.AskPeer, done func(*proto.ForwardResponse, error)) {
	l.calls.Go(func() {
		if a.Address != "" {
			l.home.addresses().await(ctx)
		}
		answer, err := l.call(ctx, a)
		response, _ := answer.(*proto.ForwardResponse)
		done(response, err)
	})
}

// call gives the transport a context that ends with ctx but has no cause, because the cause of ctx may be how another command ended.
func (l *loop) call(ctx context.Context, a procedure.AskPeer) (proto.PeerResponse, error) {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		bare, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		return l.node.transport.CallWithin(bare, a.Request.To, a.Request, a.Timeout, nil)
	}
	bare, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	answer, err := l.node.transport.Call(bare, a.Request.To, a.Request)
	if err != nil && !time.Now().Before(deadline) {
		<-ctx.Done() // the call had the same deadline, and its timer may fire first
	}
	return answer, err
}

// Wait implements [replica.CallerEnv].
func (*loop) Wait(limit time.Duration, a, b, c <-chan struct{}) <-chan struct{} {
	var passed <-chan time.Time
	switch {
	case limit != replica.NoAlarm:
		passed = time.After(limit)
	case b == nil && c == nil: // much cheaper than a select
		<-a
		return a
	}
	select {
	case <-a:
		return a
	case <-b:
		return b
	case <-c:
		return c
	case <-passed:
		return nil
	}
}

func (*loop) AfterFunc(ctx context.Context, f func()) func() bool { return context.AfterFunc(ctx, f) }
func (*loop) Date() time.Time                                     { return time.Now() }
