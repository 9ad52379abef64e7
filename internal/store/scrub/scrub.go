// Package scrub schedules the checks of files at rest. They run slowly at intervals, and at full speed if
// a caller waits for the result.
package scrub

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/store/vfs"
)

// Pass is the result of reading all files once.
type Pass struct {
	Ended time.Time // zero if no pass has ended
	Bytes uint64    // that were read
	Err   error     // what it found, or why it could not read everything

	hurried bool
}

// Scrubber makes passes. Its methods may be called from any goroutine.
type Scrubber struct {
	interval time.Duration
	rate     atomic.Int64
	hurry    chan struct{} // holds a token while a pass at full speed is wanted

	mu    sync.Mutex // guards what follows
	last  Pass
	ended chan struct{} // closed at the end of the next pass
}

// New returns a scrubber that pauses for interval before each pass, and reads rate bytes per second.
// With a negative interval it reads only for [Scrubber.Fresh].
func New(interval time.Duration, rate int) *Scrubber {
	s := &Scrubber{interval: interval, hurry: make(chan struct{}, 1), ended: make(chan struct{})}
	s.SetRate(rate)
	return s
}

// SetRate changes the bytes that are read per second, also in the pass under way.
func (s *Scrubber) SetRate(rate int) { s.rate.Store(int64(rate)) }

var errHurry = errors.New("a pass at full speed is wanted")

// Run calls check for each pass, until ctx ends.
func (s *Scrubber) Run(ctx context.Context, check func(vfs.Pace) error) {
	for {
		pass := Pass{Err: s.wait(ctx, s.interval)}
		if pass.Err == nil {
			pass = s.pass(ctx, check, false)
		}
		if errors.Is(pass.Err, errHurry) { // start over, because the first files were read long ago
			pass = s.pass(ctx, check, true)
		}
		if ctx.Err() != nil {
			return
		}
		s.Publish(pass)
	}
}

func (s *Scrubber) pass(ctx context.Context, check func(vfs.Pace) error, hurried bool) Pass {
	var read uint64
	err := check(func(bytes int) error {
		read += uint64(bytes)
		if hurried {
			return ctx.Err()
		}
		return s.wait(ctx, time.Duration(bytes)*time.Second/time.Duration(s.rate.Load()))
	})
	return Pass{time.Now(), read, err, hurried}
}

// wait waits for d, or forever if d is negative. It returns an error if it is interrupted.
func (s *Scrubber) wait(ctx context.Context, d time.Duration) error {
	var over <-chan time.Time
	if d >= 0 {
		over = time.After(d)
	}
	select {
	case <-over:
		return nil
	case <-s.hurry:
		return errHurry
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Publish records a pass. Others than Run may have made it.
func (s *Scrubber) Publish(pass Pass) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.hurry: // callers that this pass does not satisfy ask again
	default:
	}
	close(s.ended)
	s.last, s.ended = pass, make(chan struct{})
}

// Forget drops the last pass, because the files that it has read are gone.
func (s *Scrubber) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = Pass{}
}

// Last returns the last pass, and a channel that is closed once there is another one.
func (s *Scrubber) Last() (Pass, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, s.ended
}

// Fresh returns a pass at full speed that has ended within maxAge. If ctx ends first, the pass goes
// on, and a later call gets its result.
func (s *Scrubber) Fresh(ctx context.Context, maxAge time.Duration) (Pass, error) {
	for {
		pass, next := s.Last()
		if pass.hurried && time.Since(pass.Ended) <= maxAge {
			return pass, nil
		}
		select {
		case s.hurry <- struct{}{}:
		default:
		}
		select {
		case <-next:
		case <-ctx.Done():
			return Pass{}, ctx.Err()
		}
	}
}
