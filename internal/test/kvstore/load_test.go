package kvstore_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

const (
	loadClients = 8
	loadChains  = loadClients / 2 // two clients write to each

	// chainLinks is how many values a key of a chain holds.
	chainLinks = 50
)

// load is a set of clients that write unique values, and record the outcome of each write.
type load struct {
	*workers
	loadOptions
	clients []*loadClient
	targets atomic.Pointer[[]*member]
	clock   atomic.Int64 // a logical clock that orders the starts and ends of requests
	acked   atomic.Int64

	mu      sync.Mutex // guards what follows
	lastAck time.Time
	longest time.Duration // between two acknowledged writes
}

// loadOptions say how the clients of a load behave.
type loadOptions struct {
	pace       time.Duration // the longest pause between two requests, which keeps a long history small enough to check
	inSessions bool          // a write of unknown outcome is sent again
}

// write is one request to write a value.
type write struct {
	value      string
	start, end int64 // by the clock of the load
	outcome    writeOutcome
	index      raft.Index // if it is applied
}

// writeOutcome is what a client knows about its request.
type writeOutcome int

const (
	unknown writeOutcome = iota // may be applied, now or later
	applied
	refused // not applied, and never will be
	missed  // applied without effect, because the comparison failed
)

// loadClient appends values to a chain that it shares with another client, and sets a private register.
//
// A chain is a sequence of keys that hold lists of values. All but the last are full. A client appends a
// value by compare-and-set. A register holds the last value that was set, which reveals a write that is
// applied again later.
type loadClient struct {
	load  *load
	id    int
	curl  *client
	count int // of values

	session  string // empty until a write needs it
	repeated int    // requests that were sent again in it

	part string // of the chain, as it was last seen
	full int    // parts that are full

	appends, sets []write
	gets          int
	seen          []operation // if a history is wanted

	failing time.Time     // when its requests began to fail; zero if the last one was served
	outage  time.Duration // the longest such time
}

func (c *cluster) startLoad(options loadOptions) {
	l := &load{workers: newWorkers(c.t), loadOptions: options, lastAck: time.Now()}
	l.setTargets(c.members)
	for i := range loadClients {
		l.clients = append(l.clients, &loadClient{load: l, id: i, curl: newClient(c.t, 2*time.Second, c.token)})
		l.start(fmt.Sprint("writer ", i), l.clients[i].run)
	}
	c.load = l
}

// setTargets directs further requests to these members.
func (l *load) setTargets(members []*member) { l.targets.Store(&members) }

// awaitWrites waits until the given number of further writes is acknowledged.
func (c *cluster) awaitWrites(more int) {
	c.t.Helper()
	want := c.load.acked.Load() + int64(more)
	c.await("writes", func() bool { return c.load.acked.Load() >= want })
}

// run writes and reads until the load ends.
func (c *loadClient) run() error {
	for {
		var f writeOutcome
		var err error
		began := time.Now()
		switch rand.IntN(4) {
		case 0:
			f, err = c.set()
		case 1:
			f, err = c.get()
		default:
			f, err = c.append()
		}
		if err != nil {
			return err
		}
		c.recordOutage(f, began)
		pause := rand.N(c.load.pace + 1)
		if f == unknown || f == refused {
			pause = 5 * time.Millisecond // shorter than Retry-After asks
		}
		if !sleep(c.load.active, pause) {
			return nil
		}
	}
}

// recordOutage measures the time from the start of a failed request to the end of the next one that is served.
func (c *loadClient) recordOutage(f writeOutcome, began time.Time) {
	failed := f == unknown || f == refused
	if failed && c.failing.IsZero() {
		c.failing = began
	}
	if !c.failing.IsZero() {
		c.outage = max(c.outage, time.Since(c.failing))
	}
	if !failed {
		c.failing = time.Time{}
	}
}

// recordAck records a write that was just acknowledged.
func (l *load) recordAck() {
	l.acked.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.longest = max(l.longest, now.Sub(l.lastAck))
	l.lastAck = now
}

// pause returns the longest time without an acknowledged write since it was last called.
func (l *load) pause() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest := max(l.longest, time.Since(l.lastAck))
	l.longest = 0
	return longest
}

// outage returns the longest outage of any client. The load must have ended.
func (l *load) outage() (longest time.Duration) {
	for _, c := range l.clients {
		longest = max(longest, c.outage)
	}
	return longest
}

func chainKey(chain, part int) string { return fmt.Sprintf("/kv/chain%d/%d", chain, part) }
func registerKey(client int) string   { return fmt.Sprintf("/kv/register%d", client) }

// append adds a new value to the chain.
func (c *loadClient) append() (writeOutcome, error) {
	if strings.Count(c.part, " ") == chainLinks {
		c.full++
		c.part = ""
	}
	w := c.begin()
	path := chainKey(c.id%loadChains, c.full) + "?if-absent"
	if c.part != "" {
		path = chainKey(c.id%loadChains, c.full) + "?if=" + url.QueryEscape(c.part)
	}
	longer := c.part + " " + w.value
	present, err := c.send(&w, "POST", path, longer)
	c.record(w, "cas", path, c.part, longer, present)
	c.appends = append(c.appends, w)
	if err != nil {
		return 0, err
	}
	switch {
	case w.outcome == applied:
		c.part = longer
	case w.outcome == missed && !strings.HasPrefix(present, c.part):
		return 0, fmt.Errorf("%s was %q, and is %q: something is lost", path, c.part, present)
	case w.outcome == missed:
		c.part = present
	}
	return w.outcome, nil
}

// set sets the register to a new value.
func (c *loadClient) set() (writeOutcome, error) {
	w := c.begin()
	_, err := c.send(&w, "PUT", registerKey(c.id), w.value)
	c.record(w, "put", registerKey(c.id), "", w.value, "")
	c.sets = append(c.sets, w)
	return w.outcome, err
}

// get reads the register.
func (c *loadClient) get() (writeOutcome, error) {
	r := write{start: c.load.clock.Add(1)}
	present, err := c.send(&r, "GET", registerKey(c.id), "")
	c.record(r, "get", registerKey(c.id), "", "", present)
	if err == nil && r.outcome == applied {
		c.gets++
		err = c.checkRegister(present)
	}
	return r.outcome, err
}

// checkRegister checks the value of the register: it is the last one whose write
// was acknowledged, or one whose outcome is unknown. Empty: there is none.
func (c *loadClient) checkRegister(present string) error {
	last := ""
	for _, w := range c.sets {
		switch {
		case w.outcome == applied:
			last = w.value
		case w.outcome == unknown && w.value == present:
			return nil
		}
	}
	if present != last {
		return fmt.Errorf("%s has the value %q, want %q, whose write was acknowledged last", registerKey(c.id), present, last)
	}
	return nil
}

// begin returns a write of a unique value.
func (c *loadClient) begin() write {
	c.count++
	return write{value: fmt.Sprintf("%d.%d", c.id, c.count), start: c.load.clock.Add(1)}
}

// send makes a request, and records its outcome in w. It returns the key's value if the response has it.
func (c *loadClient) send(w *write, method, path, content string) (present string, err error) {
	if c.load.inSessions && method != "GET" {
		return c.sendInSession(w, method, path, content)
	}
	return c.sendOnce(w, method, path, content, nil)
}

// sendInSession repeats a write until its outcome is known. It also repeats some that were answered, as if the
// response had been lost, and then the next one must be the same.
func (c *loadClient) sendInSession(w *write, method, path, content string) (present string, err error) {
	if c.session == "" {
		r, err := c.curl.send(c.load.anyAddress(), "POST", "/sessions", "", nil)
		if err != nil || r.code != http.StatusOK {
			w.outcome, w.end = refused, c.load.clock.Add(1)
			return "", nil
		}
		c.session = r.body
	}
	number := fmt.Sprint(c.count)
	// Package http resends a request whose key has the canonical spelling, and reports only the last attempt.
	place := http.Header{"idempotency-key": {c.session + "-" + number}, "Idempotency-First-Awaited": {number}}
	var first *write
	for isFirst := true; c.load.patience.Err() == nil; isFirst = false {
		present, err = c.sendOnce(w, method, path, content, place)
		switch {
		case err != nil, isFirst && w.outcome == refused:
			return "", err
		case w.outcome == unknown, w.outcome == refused:
			time.Sleep(5 * time.Millisecond)
		case first != nil && (first.outcome != w.outcome || first.index != w.index):
			return "", fmt.Errorf("%s %s was answered as %+v, and as %+v before", method, path, *w, *first)
		case rand.IntN(8) > 0:
			return present, nil
		default:
			answered := *w
			first = &answered
		}
		c.repeated++
	}
	return "", fmt.Errorf("%s %s is left without a known outcome", method, path)
}

func (l *load) anyAddress() string { return anyOf(*l.targets.Load()).http }

// sendOnce is send with one request to a random node.
func (c *loadClient) sendOnce(w *write, method, path, content string, header http.Header) (present string, err error) {
	r, err := c.curl.send(c.load.anyAddress(), method, path, content, header)
	w.end = c.load.clock.Add(1)
	var network *net.OpError
	switch {
	case errors.As(err, &network) && network.Op == "dial": // also of the leader that a redirect names
		w.outcome = refused
	case err != nil:
		w.outcome = unknown
	case r.code == http.StatusOK && method == "GET":
		w.outcome, present = applied, r.body
	case r.code == http.StatusOK:
		var b struct{ Index raft.Index }
		if err := json.Unmarshal([]byte(r.body), &b); err != nil {
			return "", err
		}
		w.outcome, w.index = applied, b.Index
		c.load.recordAck()
	case r.code == http.StatusNotFound && method == "GET":
		w.outcome = applied
	case r.code == http.StatusConflict:
		w.outcome, present = missed, r.body
	case r.code == http.StatusServiceUnavailable:
		w.outcome = refused
	case r.code == http.StatusGatewayTimeout:
		w.outcome = unknown
	default: // a key that was there is absent, for example
		return "", fmt.Errorf("%s %s: %d: %s", method, path, r.code, r.body)
	}
	return present, nil
}

// check reads everything from a node and compares it with what the clients know.
func (l *load) check(get func(path string) response) {
	t := l.t
	for _, c := range l.clients {
		r := get(registerKey(c.id))
		if r.code == http.StatusNotFound {
			r.body = ""
		}
		require.NoError(t, c.checkRegister(r.body))
	}
	for chain := range loadChains {
		var values []string
		for part := 0; ; part++ {
			r := get(chainKey(chain, part))
			if r.code == http.StatusNotFound {
				break
			}
			require.Zero(t, len(values)%chainLinks, "a part of chain %d is not full, and another one follows", chain)
			values = append(values, strings.Fields(r.body)...)
		}
		require.NoError(t, l.checkChain(chain, values))
	}
	require.NoError(t, l.checkIndexes())
}

// checkChain checks that a chain has every acknowledged value, no refused one and none twice, in real-time order.
func (l *load) checkChain(chain int, values []string) error {
	places := map[string]int{}
	for i, value := range values {
		if first, twice := places[value]; twice {
			return fmt.Errorf("chain %d has %s twice, at %d and %d", chain, value, first, i)
		}
		places[value] = i
	}
	chained := make([]write, len(values))
	for _, c := range l.clients {
		if c.id%loadChains != chain {
			continue
		}
		for _, w := range c.appends {
			place, there := places[w.value]
			switch {
			case !there && w.outcome == applied:
				return fmt.Errorf("chain %d lacks %s, which was acknowledged at index %d", chain, w.value, w.index)
			case there && (w.outcome == refused || w.outcome == missed):
				return fmt.Errorf("chain %d has %s, which was refused", chain, w.value)
			case there:
				chained[place] = w
			}
		}
	}
	for i, w := range chained {
		if w.value == "" {
			return fmt.Errorf("chain %d has %s, which no client wrote", chain, values[i])
		}
	}
	return checkOrder(chained)
}

// checkIndexes checks that acknowledged writes have distinct log indexes, in real-time order.
func (l *load) checkIndexes() error {
	var all []write
	for _, c := range l.clients {
		for _, w := range slices.Concat(c.appends, c.sets) {
			if w.outcome == applied {
				all = append(all, w)
			}
		}
	}
	slices.SortFunc(all, func(a, b write) int { return int(a.index) - int(b.index) })
	for i := range all[1:] {
		if all[i].index == all[i+1].index {
			return fmt.Errorf("%s and %s were both acknowledged at index %d", all[i].value, all[i+1].value, all[i].index)
		}
	}
	return checkOrder(all)
}

// checkOrder checks that indexes rise, and that a write precedes every write that began after it was acknowledged.
func checkOrder(writes []write) error {
	var next write // of those that follow, the one that was acknowledged first
	var index raft.Index
	for _, w := range slices.Backward(writes) {
		if next.end > 0 && next.end < w.start {
			return fmt.Errorf("%s comes before %s, which was acknowledged before it began", w.value, next.value)
		}
		if w.outcome != applied {
			continue
		}
		if next.end == 0 || w.end < next.end {
			next = w
		}
		if index > 0 && w.index >= index {
			return fmt.Errorf("%s, at index %d, comes before index %d", w.value, w.index, index)
		}
		index = w.index
	}
	return nil
}

// summary counts what became of the requests.
func (l *load) summary() string {
	fates := map[writeOutcome]int{}
	gets, repeated := 0, 0
	last := raft.Index(0)
	for _, c := range l.clients {
		gets, repeated = gets+c.gets, repeated+c.repeated
		for _, w := range slices.Concat(c.appends, c.sets) {
			fates[w.outcome]++
			last = max(last, w.index)
		}
	}
	return fmt.Sprintf("%d writes acknowledged, up to index %d; %d unknown, %d refused, %d failed comparisons, %d sent again, %d reads",
		fates[applied], last, fates[unknown], fates[refused], fates[missed], repeated, gets)
}

// A process dies with a write, and the next one refuses everything. That refusal says nothing about the write.
func TestLoadDoesNotTakeALostResponseForARefusal(t *testing.T) {
	var writes atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/sessions" { // its connection is used again
			fmt.Fprint(w, "7")
			return
		}
		switch writes.Add(1) {
		case 1:
			panic(http.ErrAbortHandler)
		case 2:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			fmt.Fprint(w, `{"index": 9}`)
		}
	}))
	defer server.Close()
	c := &loadClient{load: &load{workers: newWorkers(t), inSessions: true}, curl: newClient(t, waitTimeout, "")}
	c.load.setTargets([]*member{{http: server.Listener.Addr().String()}})
	outcome, err := c.set()
	require.NoError(t, err)
	require.Equal(t, applied, outcome)
}

func TestLoadChecksDetectViolations(t *testing.T) {
	sample := func() *load {
		l := &load{}
		for i := range loadClients {
			l.clients = append(l.clients, &loadClient{load: l, id: i})
		}
		l.clients[0].appends = []write{
			{"0.1", 1, 2, applied, 5}, {"0.2", 3, 6, unknown, 0}, {"0.3", 7, 8, refused, 0}, {"0.4", 9, 10, applied, 8},
		}
		l.clients[loadChains].appends = []write{{"4.1", 4, 5, applied, 6}, {"4.2", 6, 11, missed, 0}}
		return l
	}
	for name, test := range map[string]struct {
		chain string
		want  string
	}{
		"all is well":          {"0.1 4.1 0.2 0.4", ""},
		"unknown, not applied": {"0.1 4.1 0.4", ""},
		"lost":                 {"0.1 0.2 0.4", "lacks 4.1"},
		"twice":                {"0.1 4.1 0.4 0.1", "0.1 twice"},
		"refused":              {"0.1 4.1 0.3 0.4", "has 0.3, which was refused"},
		"missed":               {"0.1 4.1 4.2 0.4", "has 4.2, which was refused"},
		"from nowhere":         {"0.1 4.1 9.9 0.4", "9.9, which no client wrote"},
		"out of order":         {"4.1 0.1 0.4", "4.1 comes before 0.1"},
		"late, unknown":        {"0.2 0.1 4.1 0.4", "0.2 comes before 0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			err := sample().checkChain(0, strings.Fields(test.chain))
			if test.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, test.want)
			}
		})
	}
	l := sample()
	require.NoError(t, l.checkIndexes())
	l.clients[0].sets = []write{{"0.5", 11, 12, applied, 7}}
	require.ErrorContains(t, l.checkIndexes(), "0.5 comes before 0.4")
	l.clients[0].sets[0].index = 6
	require.ErrorContains(t, l.checkIndexes(), "both acknowledged at index 6")
	l.clients[0].sets = []write{{"x", 1, 2, applied, 7}, {"y", 3, 4, unknown, 0}, {"z", 5, 6, refused, 0}}
	for value, ok := range map[string]bool{"": false, "x": true, "y": true, "z": false, "w": false} {
		require.Equal(t, ok, l.clients[0].checkRegister(value) == nil, "%q", value)
	}
}
