//go:build unix

package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var counterTime = flag.Duration("counter", 0, "how long TestCounterCountsOnce kills and freezes processes, after the first two times")

const (
	countingClients = 4
	countingReaders = 2

	// shortTimeout is how long clients wait for a response, because a frozen process gives none.
	shortTimeout = 500 * time.Millisecond

	// countingPace is how long a client waits before its next request.
	countingPace = 10 * time.Millisecond
)

// TestCounterCountsOnce increments one key through any process, while processes are killed and leaders
// frozen. A client without a final response resends its increment with the same Idempotency-Key. Each
// increment must count once. Other clients read from any process meanwhile, and must see every value that
// was read or acknowledged before.
func TestCounterCountsOnce(t *testing.T) {
	skipUnlessRequested(t, "counter")
	t.Parallel()
	began := time.Now()
	d := &faultInjector{processes: startProcesses(t, "-lease-reads", "-segment-bytes", "262144", "-snapshot-entries", "500")}
	d.load = startCounting(t, d.members)
	d.awaitProgress(t, d.members...)
	faults := []func(*testing.T){d.freezeLeader, d.killLeader, d.killAny, d.killAll, d.freezeLeaderAndKillAnother}
	for round := 0; round < 2 || time.Since(began) < *counterTime; round++ {
		fault := faults[round%2]
		if round >= 2 {
			fault = faults[rand.IntN(len(faults))]
		}
		fault(t)
		d.awaitProgress(t, d.members...)
	}
	d.load.end(t)
	n := d.load.check(t)
	for _, m := range d.members {
		require.Equal(t, strconv.Itoa(n), do(t, client(t), m.http, "GET", "/kv/counter", "").body)
	}
	d.awaitEqual(t)
	for _, m := range d.members {
		require.NoError(t, d.running[m.id].interrupt())
	}
	t.Logf("%d increments, each counted once, in %.1fs: %d processes killed, %d leaders frozen; "+
		"%d requests sent again, of which %d at least had been executed; %d reads, none of them stale",
		n, time.Since(began).Seconds(), d.kills, d.freezes, d.load.again.Load(), d.load.executed.Load(), d.load.reads.Load())
}

// faultInjector kills and freezes processes while clients count.
type faultInjector struct {
	*processes
	load           *counterLoad
	kills, freezes int
}

// awaitProgress waits until the counter has grown.
func (d *faultInjector) awaitProgress(t *testing.T, running ...member) {
	t.Helper()
	want := d.load.floor().sum + 1 + rand.Int64N(50)
	d.await(t, "the counter to reach "+strconv.FormatInt(want, 10), func() bool {
		d.load.checkClients(t)
		return d.load.floor().sum >= want
	}, running...)
}

// freeze suspends a process, as an overloaded system might, and returns a function that resumes it.
func (d *faultInjector) freeze(t *testing.T, m member) (thaw func()) {
	process := d.running[m.id].command.Process
	require.NoError(t, process.Signal(syscall.SIGSTOP))
	d.freezes++
	return func() { require.NoError(t, process.Signal(syscall.SIGCONT)) }
}

// killAfterDelay kills after a random delay, so that the moment is unrelated to an acknowledgement.
func (d *faultInjector) killAfterDelay(victims ...member) {
	<-time.After(rand.N(20 * time.Millisecond))
	d.kill(victims...)
	d.kills += len(victims)
}

func (d *faultInjector) leader(t *testing.T) (leader member, followers []member) {
	return awaitLeader(t, d.members)
}

// freezeLeader freezes the leader until another one serves. The old leader resumes in the belief that it still leads.
func (d *faultInjector) freezeLeader(t *testing.T) {
	leader, others := d.leader(t)
	thaw := d.freeze(t, leader)
	d.awaitProgress(t, others...)
	thaw()
}

func (d *faultInjector) killLeader(t *testing.T) {
	leader, others := d.leader(t)
	d.killAfterDelay(leader)
	d.awaitProgress(t, others...)
	d.start(t, leader)
}

func (d *faultInjector) killAny(t *testing.T) {
	victim := d.members[rand.IntN(len(d.members))]
	d.killAfterDelay(victim)
	<-time.After(rand.N(2 * time.Second)) // sometimes long enough for an election
	d.start(t, victim)
}

func (d *faultInjector) killAll(t *testing.T) {
	d.killAfterDelay(d.members...)
	d.start(t, d.members...)
}

// freezeLeaderAndKillAnother leaves no majority. Afterwards the leader continues with the restarted node, or
// is replaced.
func (d *faultInjector) freezeLeaderAndKillAnother(t *testing.T) {
	leader, others := d.leader(t)
	thaw := d.freeze(t, leader)
	victim := others[rand.IntN(len(others))]
	d.killAfterDelay(victim)
	<-time.After(rand.N(2 * time.Second))
	if rand.IntN(2) == 0 {
		thaw()
		d.start(t, victim)
		return
	}
	d.start(t, victim)
	thaw()
}

// counterLoad is a set of clients that increment and read the counter, and what they have observed.
type counterLoad struct {
	members []member
	stop    chan struct{}
	running sync.WaitGroup
	failed  chan error // violations that clients have found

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

func startCounting(t *testing.T, members []member, more ...func(*http.Client)) *counterLoad {
	c := &counterLoad{members: members, stop: make(chan struct{}), failed: make(chan error, countingClients+countingReaders)}
	run := func(name string, client func(*http.Client) error) {
		curl := shortTimeoutClient(t, more...)
		c.running.Go(func() {
			if err := client(curl); err != nil {
				c.failed <- fmt.Errorf("%s: %w", name, err)
			}
		})
	}
	for i := range countingClients {
		run(fmt.Sprint("client ", i), c.count)
	}
	for i := range countingReaders {
		run(fmt.Sprint("reader ", i), c.read)
	}
	t.Cleanup(c.halt)
	return c
}

func shortTimeoutClient(t *testing.T, more ...func(*http.Client)) *http.Client {
	return client(t, append(more, func(c *http.Client) { c.Timeout = shortTimeout })...)
}

// halt stops the clients, once their last increments have a final response.
func (c *counterLoad) halt() {
	select {
	case <-c.stop:
	default:
		close(c.stop)
	}
	c.running.Wait()
}

func (c *counterLoad) end(t *testing.T) {
	c.halt()
	c.checkClients(t)
}

// checkClients fails the test if a client has found a violation.
func (c *counterLoad) checkClients(t *testing.T) {
	select {
	case err := <-c.failed:
		t.Fatal(err)
	default:
	}
}

// awaitTurn waits until the next request is due. It returns false once the load is stopped.
func (c *counterLoad) awaitTurn() bool {
	select {
	case <-c.stop:
		return false
	case <-time.After(countingPace):
		return true
	}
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
func (c *counterLoad) send(curl *http.Client, method, path string, header http.Header) (response, error) {
	return try(curl, c.members[rand.IntN(len(c.members))].http, method, path, "", header)
}

func (c *counterLoad) openSession(curl *http.Client) (id string, err error) {
	err = c.retry(func() (bool, error) {
		r, err := c.send(curl, "POST", "/sessions", nil)
		id = r.body
		return isFinal(r, err), nil
	})
	return id, err
}

// increment resends an increment until it gets a final response. It drops some responses on purpose, and
// then the next one must be the same.
func (c *counterLoad) increment(curl *http.Client, key string) (answer response, err error) {
	c.begun.Add(1)
	var lost *response
	err = c.retry(func() (bool, error) {
		before := c.floor().index
		r, err := c.send(curl, "POST", "/kv/counter?add=1", withKey(key))
		if err == nil && r.code == http.StatusGone && *oldProgram != "" { // version 0.4.0 knows a session only by its index
			id, number, _ := strings.Cut(key, "-")
			session, _ := strconv.ParseUint(id, 10, 64)
			r, err = c.send(curl, "POST", "/kv/counter?add=1", withKey(fmt.Sprint(session%(1<<48), "-", number)))
		}
		if !isFinal(r, err) {
			return false, nil
		}
		index, err := indexOf(r)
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

func isFinal(r response, err error) bool {
	return err == nil && r.code != http.StatusServiceUnavailable && r.code != http.StatusGatewayTimeout
}

// retry calls try until it succeeds, returns an error, or times out.
func (c *counterLoad) retry(try func() (bool, error)) error {
	for end := time.Now().Add(waitTimeout); ; <-time.After(countingPace) {
		ok, err := try()
		switch {
		case ok || err != nil:
			return err
		case time.Now().After(end):
			return fmt.Errorf("no success in %v", waitTimeout)
		}
		c.again.Add(1)
	}
}

// count opens a session and counts in it.
func (c *counterLoad) count(curl *http.Client) error {
	session, err := c.openSession(curl)
	if err != nil {
		return err
	}
	var last counterValue
	for number := 1; c.awaitTurn(); number++ {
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
func (c *counterLoad) read(curl *http.Client) error {
	for c.awaitTurn() {
		floor := c.floor()
		query := []string{"", "?consistency=lease", fmt.Sprint("?consistency=stale&min-index=", floor.index)}[rand.IntN(3)]
		r, err := c.send(curl, "GET", "/kv/counter"+query, nil)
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
	answer.index, err = indexOf(r)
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

func indexOf(r response) (raft.Index, error) {
	index, err := strconv.ParseUint(r.header.Get("Raft-Index"), 10, 64)
	if err != nil {
		err = fmt.Errorf("%d: %s: Raft-Index: %w", r.code, r.body, err)
	}
	return raft.Index(index), err
}

// check requires that each increment counted once, and returns their number.
func (c *counterLoad) check(t *testing.T) (n int) {
	slices.Sort(c.sums)
	for i, sum := range c.sums {
		require.EqualValues(t, i+1, sum, "the answers to all increments, in order")
	}
	require.EqualValues(t, c.begun.Load(), len(c.sums))
	return len(c.sums)
}
