package kvstore_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// retainInterval is how often a consumer tells the members which entries it still needs.
const retainInterval = 100 * time.Millisecond

// consumer keeps a copy of the store by following the feed of any data member.
type consumer struct {
	*workers // since it was last resumed
	members  []*member
	feeds    *client // has no timeout, because a feed has no end
	curl     *client

	next              atomic.Uint64 // the index at which it goes on
	switches, backups atomic.Int64

	// These belong to its goroutine, and to the test while it is halted.
	state
	source  *member               // where the last command came from
	written map[string]raft.Index // where the feed had each value of the load
	skipped [][2]raft.Index       // the first and last index that each backup stood in for
}

// state is the response to GET /backup. See testdata/feed_test.go.
type state struct {
	Covered, LastCommand raft.Index
	Values               map[string]string
}

// feedLine is a line in the response to GET /feed. The last one has an error.
type feedLine struct {
	Index                 raft.Index
	Verb, Key, Value, Old string
	Error                 string
	IsCompacted           bool
}

func startConsumer(t *testing.T, members []*member) *consumer {
	c := &consumer{
		workers: newWorkers(t), members: members, feeds: newClient(t, 0, ""), curl: newClient(t, waitTimeout, ""),
		Values: map[string]string{}, written: map[string]raft.Index{},
	}
	c.next.Store(1)
	c.resume()
	return c
}

func (c *consumer) position() raft.Index { return raft.Index(c.next.Load()) }

// resume starts a halted consumer. It fails the test if it finds a violation.
func (c *consumer) resume() {
	c.workers = newWorkers(c.t)
	c.start("the consumer", func() error { return c.run(c.active) })
	for _, m := range c.members {
		c.running.Go(func() {
			for sleep(c.active, retainInterval) {
				c.retain(m, c.position())
			}
		})
	}
}

// retain reports whether a member has agreed. A halt does not cancel it, because it could then overtake a later request.
func (c *consumer) retain(m *member, from raft.Index) bool {
	r, err := c.curl.send(m.http, "POST", fmt.Sprint("/retain?from=", from), "", nil)
	return err == nil && r.code == http.StatusOK
}

// run turns to the members in turn. It takes a backup once a member has refused it twice, and the others could not help in between.
func (c *consumer) run(ctx context.Context) error {
	refusedAt := map[raft.NodeID]raft.Index{}
	for turn := 0; sleep(ctx, 5*time.Millisecond); turn++ {
		m := c.members[turn%len(c.members)]
		isCompacted, err := c.follow(ctx, m)
		switch {
		case err != nil:
			return err
		case !isCompacted:
		case refusedAt[m.id] != c.position():
			refusedAt[m.id] = c.position()
		default:
			if err := c.loadBackup(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// follow applies the commands of one member until its feed ends. An error is a violation.
func (c *consumer) follow(ctx context.Context, m *member) (isCompacted bool, err error) {
	request, err := http.NewRequestWithContext(ctx, "GET", fmt.Sprint("http://", m.http, "/feed?from=", c.position()), nil)
	if err != nil {
		return false, err
	}
	feed, err := c.feeds.Do(request)
	if err != nil { // the member is down
		return false, nil
	}
	defer feed.Body.Close()
	for lines := json.NewDecoder(feed.Body); ; {
		var line feedLine
		switch err := lines.Decode(&line); {
		case err != nil, line.IsCompacted, line.Error != "" && ctx.Err() != nil:
			return line.IsCompacted, nil
		case line.Error != "": // a killed process says nothing
			return false, fmt.Errorf("the feed of %s has ended before index %d: %s", m.id, c.position(), line.Error)
		}
		if c.source != nil && c.source != m {
			c.switches.Add(1)
		}
		c.source = m
		if err := c.apply(line); err != nil {
			return false, fmt.Errorf("the feed of %s: %w", m.id, err)
		}
	}
}

// apply executes a command of the loads, without the code of the store.
func (c *consumer) apply(line feedLine) error {
	if line.Index < c.position() {
		return fmt.Errorf("index %d comes when %d or more is due", line.Index, c.position())
	}
	if line.Verb != "add" { // increments are all alike, so only the counter shows a repeated one
		value := line.Value[strings.LastIndexByte(line.Value, ' ')+1:]
		if first, isTwice := c.written[value]; isTwice {
			return fmt.Errorf("the write of %s comes twice, at %d and %d", value, first, line.Index)
		}
		c.written[value] = line.Index
	}
	switch present, exists := c.Values[line.Key]; {
	case line.Verb == "add":
		sum, _ := strconv.Atoi(present) // an absent key counts as 0
		c.Values[line.Key] = strconv.Itoa(sum + 1)
	case line.Verb == "set", line.Verb == "create" && !exists, line.Verb == "swap" && exists && present == line.Old:
		c.Values[line.Key] = line.Value
	}
	c.LastCommand = line.Index
	c.next.Store(uint64(line.Index) + 1)
	return nil
}

// backupOf returns a member's state, or the zero value if it sends no whole backup.
func (c *consumer) backupOf(m *member) (s state, err error) {
	r, err := c.curl.send(m.http, "GET", "/backup", "", nil)
	switch {
	case err != nil, !r.isFinal():
		return s, nil
	case r.code != http.StatusOK:
		return s, fmt.Errorf("the backup of %s: %s", m.id, r.body)
	}
	err = json.Unmarshal([]byte(r.body), &s)
	return s, err
}

func (c *consumer) loadBackup(m *member) error {
	s, err := c.backupOf(m)
	if err != nil || s.Covered < c.position() {
		return err
	}
	c.state, c.source, c.skipped = s, nil, append(c.skipped, [2]raft.Index{c.position(), s.Covered})
	c.next.Store(uint64(s.Covered) + 1)
	c.backups.Add(1)
	return nil
}

// checkState needs the consumer to be halted, after the last command.
func (c *consumer) checkState() {
	for _, m := range c.members {
		s, err := c.backupOf(m)
		require.NoError(c.t, err)
		require.Equal(c.t, s.LastCommand, c.LastCommand, "the last command of %s and of the consumer", m.id)
		require.Equal(c.t, s.Values, c.Values, "the values of %s and of the consumer", m.id)
	}
}

// checkWrites compares the feed with what the clients know. The state alone would hide a mistake before the last backup.
func (c *consumer) checkWrites(l *load) error {
	var problems []string
	for _, client := range l.clients {
		for _, w := range slices.Concat(client.appends, client.sets) {
			covers := func(span [2]raft.Index) bool { return span[0] <= w.index && w.index <= span[1] }
			switch index, isFed := c.written[w.value]; {
			case w.outcome == refused && isFed:
				problems = append(problems, fmt.Sprintf("%s was refused, and is at %d", w.value, index))
			case w.outcome == applied && index != w.index && (isFed || !slices.ContainsFunc(c.skipped, covers)):
				problems = append(problems, fmt.Sprintf("%s was acknowledged at %d, and is at %d", w.value, w.index, index))
			}
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("the feed is wrong about %d writes: %s", len(problems), strings.Join(problems[:min(10, len(problems))], "; "))
	}
	return nil
}

func TestConsumerChecksDetectViolations(t *testing.T) {
	set := func(index raft.Index, value string) feedLine {
		return feedLine{Index: index, Verb: "set", Key: "k", Value: value}
	}
	c := &consumer{Values: map[string]string{}, written: map[string]raft.Index{}, skipped: [][2]raft.Index{{1, 4}}}
	require.NoError(t, c.apply(set(5, "0.1")))
	require.ErrorContains(t, c.apply(set(5, "0.2")), "6 or more is due")
	require.ErrorContains(t, c.apply(set(7, "0.1")), "comes twice")
	for w, isRight := range map[write]bool{
		{value: "0.1", outcome: applied, index: 5}: true,
		{value: "0.0", outcome: applied, index: 4}: true,
		{value: "0.1", outcome: applied, index: 4}: false,
		{value: "0.2", outcome: applied, index: 6}: false,
		{value: "0.1", outcome: refused}:           false,
	} {
		require.Equal(t, isRight, c.checkWrites(&load{clients: []*loadClient{{sets: []write{w}}}}) == nil, "%+v", w)
	}
}
