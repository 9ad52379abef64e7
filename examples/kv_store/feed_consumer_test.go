package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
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
	t       *testing.T
	members []member
	http    *http.Client
	halt    func() // returns once it makes no more requests

	next                        atomic.Uint64 // the index at which it goes on
	commands, switches, backups atomic.Int64

	// These belong to its goroutine, and to the test while it is halted.
	store   *store
	last    raft.NodeID           // the member that the last command came from
	written map[string]raft.Index // where the feed had each value of the load
	skipped [][2]raft.Index       // the first and last index that each backup stood in for
}

func startConsumer(t *testing.T, members []member) *consumer {
	c := &consumer{t: t, members: members, store: newStore(), written: map[string]raft.Index{}}
	c.http = client(t, func(c *http.Client) { c.Timeout = 0 }) // a feed has no end
	c.next.Store(1)
	c.resume()
	t.Cleanup(func() { c.halt() })
	return c
}

func (c *consumer) position() raft.Index { return raft.Index(c.next.Load()) }

// resume starts a halted consumer. It fails the test if it finds a violation.
func (c *consumer) resume() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.run(ctx); err != nil {
			c.t.Errorf("the consumer: %v", err)
		}
	})
	for _, m := range c.members {
		running.Go(func() {
			for sleepUnlessEnded(ctx, retainInterval) {
				c.retain(m, c.position())
			}
		})
	}
	c.halt = func() {
		cancel()
		running.Wait()
	}
}

func sleepUnlessEnded(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// retain reports whether a member has agreed. A halt does not cancel it, because it could then overtake a later request.
func (c *consumer) retain(m member, from raft.Index) bool {
	curl := &http.Client{Transport: c.http.Transport, Timeout: waitTimeout}
	r, err := try(curl, m.http, "POST", fmt.Sprint("/retain?from=", from), "")
	return err == nil && r.code == http.StatusOK
}

// run turns to the members in turn. It takes a backup once a member has refused it twice, and the others could not help in between.
func (c *consumer) run(ctx context.Context) error {
	refusedAt := map[raft.NodeID]raft.Index{}
	for turn := 0; sleepUnlessEnded(ctx, 5*time.Millisecond); turn++ {
		m := c.members[turn%len(c.members)]
		isCompacted, err := c.follow(ctx, m)
		switch {
		case err != nil:
			return err
		case !isCompacted:
		case refusedAt[m.id] != c.position():
			refusedAt[m.id] = c.position()
		default:
			if err := c.loadBackup(ctx, m); err != nil {
				return err
			}
		}
	}
	return nil
}

// get returns nil if the member is down.
func (c *consumer) get(ctx context.Context, m member, path string) io.ReadCloser {
	request, err := http.NewRequestWithContext(ctx, "GET", "http://"+m.http+path, nil)
	must(err)
	r, err := c.http.Do(request)
	if err != nil {
		return nil
	}
	return r.Body
}

// follow applies the commands of one member until its feed ends. An error is a violation.
func (c *consumer) follow(ctx context.Context, m member) (isCompacted bool, err error) {
	feed := c.get(ctx, m, fmt.Sprint("/feed?from=", c.position()))
	if feed == nil {
		return false, nil
	}
	defer feed.Close()
	for lines := json.NewDecoder(feed); ; {
		var line feedLine
		switch err := lines.Decode(&line); {
		case err != nil, line.IsCompacted, line.Error != "" && ctx.Err() != nil:
			return line.IsCompacted, nil
		case line.Error != "": // a killed process says nothing
			return false, fmt.Errorf("the feed of %s has ended before index %d: %s", m.id, c.position(), line.Error)
		}
		if err := c.apply(line.Command); err != nil {
			return false, fmt.Errorf("the feed of %s: %w", m.id, err)
		}
		if c.last != "" && c.last != m.id {
			c.switches.Add(1)
		}
		c.last = m.id
	}
}

func (c *consumer) apply(next raft.Command) error {
	if next.Index < c.position() {
		return fmt.Errorf("index %d comes when %d or more is due", next.Index, c.position())
	}
	decoded, err := decodeCommand(next.Data)
	if err != nil {
		return fmt.Errorf("index %d: %w", next.Index, err)
	}
	if decoded.op != opAdd { // increments are all alike, so only the counter shows a repeated one
		value := string(decoded.value[bytes.LastIndexByte(decoded.value, ' ')+1:])
		if first, isTwice := c.written[value]; isTwice {
			return fmt.Errorf("the write of %s comes twice, at %d and %d", value, first, next.Index)
		}
		c.written[value] = next.Index
	}
	c.store.ApplyBatch([]raft.Command{next}, make([]raft.ApplyResult, 1))
	c.next.Store(uint64(next.Index) + 1)
	c.commands.Add(1)
	return nil
}

// backupOf returns a member's state, or nil if it sends no whole backup.
func (c *consumer) backupOf(ctx context.Context, m member) (*store, raft.Index, error) {
	body := c.get(ctx, m, "/backup")
	if body == nil {
		return nil, 0, nil
	}
	defer body.Close()
	backup, err := io.ReadAll(body)
	if err != nil {
		return nil, 0, nil
	}
	var state bytes.Buffer
	info, err := raft.ReadBackup(bytes.NewReader(backup), &state)
	if err != nil {
		return nil, 0, fmt.Errorf("the backup of %s: %w", m.id, err)
	}
	s := newStore()
	return s, info.Index, s.Restore(state.Bytes())
}

func (c *consumer) loadBackup(ctx context.Context, m member) error {
	s, index, err := c.backupOf(ctx, m)
	if err != nil || index < c.position() {
		return err
	}
	c.store, c.last, c.skipped = s, "", append(c.skipped, [2]raft.Index{c.position(), index})
	c.next.Store(uint64(index) + 1)
	c.backups.Add(1)
	return nil
}

// checkState needs the consumer to be halted, after the last command.
func (c *consumer) checkState(t *testing.T) {
	for _, m := range c.members {
		s, _, err := c.backupOf(t.Context(), m)
		require.NoError(t, err)
		require.NotNil(t, s, "the backup of %s", m.id)
		require.Equal(t, s.index, c.store.index, "the last command of %s and of the consumer", m.id)
		require.ElementsMatch(t, slices.Collect(maps.Keys(s.values)), slices.Collect(maps.Keys(c.store.values)))
		for key, value := range s.values {
			require.Equal(t, string(value), string(c.store.values[key]), "%s on %s and in the consumer", key, m.id)
		}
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
	set := func(index raft.Index, value string) raft.Command {
		return raft.Command{Index: index, Data: command{op: opSet, key: "k", value: []byte(value)}.encode()}
	}
	c := &consumer{store: newStore(), written: map[string]raft.Index{}, skipped: [][2]raft.Index{{1, 4}}}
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
