package kvstore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

const (
	counterKey = "/kv/counter"

	countingClients = 4
	countingReaders = 2

	// shortTimeout is how long clients wait for a response, because a frozen process gives none.
	shortTimeout = 500 * time.Millisecond

	// countingPace is how long a client waits before its next request.
	countingPace = 10 * time.Millisecond
)

// counterLoad is clients that increment one key through any process. One without a final response resends its increment
// with the same Idempotency-Key, and each increment must count once. Other clients read from any process meanwhile,
// and must see every value that was read or acknowledged before.
type counterLoad struct {
	*workers
	members []*member

	begun    atomic.Int64 // increments
	again    atomic.Int64 // requests that were sent again
	executed atomic.Int64 // of these, increments that had certainly been executed
	reads    atomic.Int64

	mu      sync.Mutex // guards what follows
	seen    counterValue
	sums    []int64       // the answers to all increments
	slowest time.Duration // of an increment, with its retries
}

// counterValue is a lower bound of the counter at an index.
type counterValue struct {
	sum   int64
	index raft.Index
}

func (c *cluster) startCounting(members []*member) {
	l := &counterLoad{workers: newWorkers(c.t), members: members}
	for i := range countingClients {
		l.start(fmt.Sprint("counting client ", i), func() error { return l.count(newClient(c.t, shortTimeout, c.token)) })
	}
	for i := range countingReaders {
		l.start(fmt.Sprint("reader ", i), func() error { return l.read(newClient(c.t, shortTimeout, c.token)) })
	}
	c.counter = l
}

// awaitIncrements waits until the counter has grown.
func (c *cluster) awaitIncrements() {
	c.t.Helper()
	want := c.counter.floor().sum + 1 + rand.Int64N(50)
	c.await(fmt.Sprint("the counter to reach ", want), func() bool { return c.counter.floor().sum >= want })
}

// floor returns the least value that any later read must see.
func (c *counterLoad) floor() counterValue {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seen
}

// observe records a response. The counter only grows, so the largest sum and the largest index can be combined.
func (c *counterLoad) observe(answer counterValue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = counterValue{max(c.seen.sum, answer.sum), max(c.seen.index, answer.index)}
}

// send sends a request to a random process.
func (c *counterLoad) send(curl *client, method, path string, header http.Header) (response, error) {
	return curl.send(anyOf(c.members).http, method, path, "", header)
}

func (c *counterLoad) openSession(curl *client) (id string, err error) {
	err = c.retry(func() (bool, error) {
		r, err := c.send(curl, "POST", "/sessions", nil)
		id = r.body
		return err == nil && r.isFinal(), nil
	})
	return id, err
}

// increment resends an increment until it gets a final response. It drops some responses on purpose, and
// then the next one must be the same.
func (c *counterLoad) increment(curl *client, key string) (answer response, err error) {
	c.begun.Add(1)
	var lost *response
	err = c.retry(func() (bool, error) {
		before := c.floor().index
		r, err := c.send(curl, "POST", counterKey+"?add=1", withKey(key))
		if err == nil && r.code == http.StatusGone && *oldProgram != "" { // version 0.4.0 knows a session only by its index
			id, number, _ := strings.Cut(key, "-")
			session, _ := strconv.ParseUint(id, 10, 64)
			r, err = c.send(curl, "POST", counterKey+"?add=1", withKey(fmt.Sprint(session%(1<<48), "-", number)))
		}
		if err != nil || !r.isFinal() {
			return false, nil
		}
		index, err := r.index()
		switch {
		case err != nil:
			return false, err
		case lost != nil && (lost.body != r.body || lost.header.Get("Raft-Index") != r.header.Get("Raft-Index")):
			return false, fmt.Errorf("%s was answered with %+v, and with %+v before", key, r, lost)
		case lost != nil || index <= before:
			c.executed.Add(1)
		}
		answer, lost = r, &r
		return rand.IntN(8) > 0, nil
	})
	return answer, err
}

func withKey(key string) http.Header { return http.Header{"Idempotency-Key": {key}} }

// retry calls try until it succeeds or returns an error.
func (c *counterLoad) retry(try func() (bool, error)) error {
	for {
		if ok, err := try(); ok || err != nil {
			return err
		}
		if !sleep(c.patience, countingPace) {
			return errors.New("a request is left without a final response")
		}
		c.again.Add(1)
	}
}

// count opens a session and counts in it.
func (c *counterLoad) count(curl *client) error {
	session, err := c.openSession(curl)
	if err != nil {
		return err
	}
	var last counterValue
	for number := 1; sleep(c.active, countingPace); number++ {
		began := time.Now()
		r, err := c.increment(curl, fmt.Sprint(session, "-", number))
		if err != nil {
			return err
		}
		answer, err := c.parseValue(r)
		switch {
		case err != nil:
			return err
		case answer.sum <= last.sum || answer.index <= last.index:
			return fmt.Errorf("increment %d was answered with %+v, after %+v", number, answer, last)
		}
		last = answer
		c.mu.Lock()
		c.sums, c.slowest = append(c.sums, answer.sum), max(c.slowest, time.Since(began))
		c.mu.Unlock()
	}
	return nil
}

// read reads at each consistency level that must not miss an observed value. That includes leases, because
// all processes share one clock.
func (c *counterLoad) read(curl *client) error {
	for sleep(c.active, countingPace) {
		floor := c.floor()
		query := []string{"", "?consistency=lease", fmt.Sprint("?consistency=stale&min-index=", floor.index)}[rand.IntN(3)]
		r, err := c.send(curl, "GET", counterKey+query, nil)
		if err != nil || r.code == http.StatusServiceUnavailable {
			continue
		}
		answer, err := c.parseValue(r)
		switch {
		case err != nil:
			return err
		case answer.sum < floor.sum:
			return fmt.Errorf("GET %s: the counter is %d, and was %d when the read began", query, answer.sum, floor.sum)
		case strings.Contains(query, "stale") && answer.index < floor.index:
			return fmt.Errorf("GET %s: was served at %d", query, answer.index)
		}
		c.reads.Add(1)
	}
	return nil
}

// parseValue returns the counter in a response. It must not exceed the number of increments begun.
func (c *counterLoad) parseValue(r response) (answer counterValue, err error) {
	answer.index, err = r.index()
	switch {
	case err != nil:
	case r.code == http.StatusOK:
		answer.sum, err = strconv.ParseInt(r.body, 10, 64)
	case r.code != http.StatusNotFound: // the key is absent at first
		err = fmt.Errorf("%d: %s", r.code, r.body)
	}
	if begun := c.begun.Load(); err == nil && answer.sum > begun {
		err = fmt.Errorf("the counter is %d after %d increments", answer.sum, begun)
	}
	if err == nil {
		c.observe(answer)
	}
	return answer, err
}

// check requires that each increment counted once, and returns their number.
func (c *counterLoad) check() (n int) {
	slices.Sort(c.sums)
	for i, sum := range c.sums {
		require.EqualValues(c.t, i+1, sum, "the answers to all increments, in order")
	}
	require.EqualValues(c.t, c.begun.Load(), len(c.sums))
	return len(c.sums)
}

func (c *counterLoad) summary() string {
	return fmt.Sprintf("%d increments, of which the slowest took %v; %d requests sent again, of which %d at least had been executed; %d reads",
		c.begun.Load(), c.slowest.Round(time.Millisecond), c.again.Load(), c.executed.Load(), c.reads.Load())
}
