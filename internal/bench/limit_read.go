package main

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
)

// limitReads confirms all waiting reads with one round trip, the least that can confirm a read. The leader
// asks both followers, and the faster one completes a majority. A follower asks the leader, and the two are
// a majority. An implementation that asks only one follower does less work than this.
type limitReads struct {
	mu      sync.Mutex
	waiting []*limitWaiter

	wake     chan struct{}
	conns    []net.Conn
	answered []atomic.Uint64 // rounds, by connection
	answer   chan struct{}
	closed   chan struct{}
}

func newLimitReads(conns []net.Conn) *limitReads {
	r := &limitReads{
		wake:     make(chan struct{}, 1),
		conns:    conns,
		answered: make([]atomic.Uint64, len(conns)),
		answer:   make(chan struct{}, 1),
		closed:   make(chan struct{}),
	}
	for i, conn := range conns {
		go func() {
			_ = eachNumber(conn, func(round uint64) {
				r.answered[i].Store(round)
				signalOnce(r.answer)
			})
		}()
	}
	go r.run()
	return r
}

func (r *limitReads) read() error {
	w := newLimitWaiter()
	r.mu.Lock()
	r.waiting = append(r.waiting, w)
	r.mu.Unlock()
	signalOnce(r.wake)
	return w.Wait()
}

func (r *limitReads) close() { close(r.closed) }

// run runs one round after another.
func (r *limitReads) run() {
	for round := uint64(1); ; round++ {
		select {
		case <-r.wake:
		case <-r.closed:
			return
		}
		r.mu.Lock()
		asked := r.waiting
		r.waiting = nil
		r.mu.Unlock()
		if len(asked) > 0 && !r.ask(round) {
			return
		}
		for _, w := range asked {
			w.done <- struct{}{}
		}
	}
}

// ask sends a ping on each connection, and waits for the first answer.
func (r *limitReads) ask(round uint64) bool {
	question := binary.LittleEndian.AppendUint64(nil, round)
	for _, conn := range r.conns {
		_, _ = conn.Write(question)
	}
	for !r.isAnswered(round) {
		select {
		case <-r.answer:
		case <-r.closed:
			return false
		}
	}
	return true
}

func (r *limitReads) isAnswered(round uint64) bool {
	for i := range r.answered {
		if r.answered[i].Load() >= round {
			return true
		}
	}
	return false
}
