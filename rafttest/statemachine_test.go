package rafttest

import (
	"context"
	"go/parser"
	"go/token"
	"io"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func TestRightMachinesPass(t *testing.T) {
	t.Parallel()
	for name, open := range rightMachines {
		inVirtualTime(t, name, func(t *testing.T) {
			if testenv.Full() {
				TestStateMachine(t, open, draw)
				return
			}
			briefChecker(t, open).test(t, draw)
		})
	}
}

// briefChecker returns a checker that runs only the two rounds that every machine gets.
func briefChecker(t testing.TB, open opener) *checker {
	c := newChecker(t, open)
	c.began = c.began.Add(-searchTime)
	return c
}

// untimedChecker returns a checker whose budgets never end, so that a busy computer changes no result.
func untimedChecker(t testing.TB, open opener) *checker {
	c := newChecker(t, open)
	c.now = func() time.Time { return c.began }
	return c
}

func TestApplyMayLackIndexesOrDoNothing(t *testing.T) {
	for _, open := range []opener{opens(onFile, "tells the index"), opens(journaled, "")} {
		require.NoError(t, untimedChecker(t, open).try(drawCase(0, draw), newLedger(), checkBatches))
	}
}

func TestATickerShortensThePause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		go func() {
			for t.Context().Err() == nil {
				select {
				case <-time.After(time.Millisecond):
				case <-t.Context().Done():
				}
			}
		}()
		began := time.Now()
		Replay(t, rightMachines["plain"], Case{Duty: noClock})
		require.Less(t, time.Since(began), 24*time.Hour)
	})
}

func TestReplayReportsItsRequirement(t *testing.T) {
	one := Case{Duty: snapshotAnywhere, Before: []string{"a1"}, After: []string{"a1"}}
	require.Contains(t, reportOf(t, func(t testing.TB) { Replay(t, opens(plain, "forgets"), one) }), one.Duty)
}

// parseCase returns the case in a report.
func parseCase(t *testing.T, report string) Case {
	_, source, _ := strings.Cut(report, "as a test:\n")
	_, err := parser.ParseFile(token.NewFileSet(), "", "package p\n"+source, 0)
	require.NoError(t, err)
	field := func(name string) (values []string) {
		for _, quoted := range regexp.MustCompile(`"(.*?)"`).FindAllStringSubmatch(regexp.MustCompile(name+":.*").FindString(source), -1) {
			values = append(values, quoted[1])
		}
		return values
	}
	return Case{field("Duty")[0], field("Before"), field("Between"), field("After")}
}

// The default run has the first bug of each requirement.
func TestWrongMachinesAreCaught(t *testing.T) {
	t.Parallel()
	covered := map[string]bool{}
	for _, c := range []struct {
		kind             func(*table) (raft.StateMachine, error)
		bug, requirement string
		commands         int // at most
	}{
		{plain, "directory", "equal replicas", 1},
		{plain, "chance", "equal replicas", 1},
		{plain, "panic", "equal replicas", 1},
		{plain, "map order", "equal replicas", 6},
		{plain, "clock", "no dependence on time", 1},
		{plain, "month", "no dependence on time", 1},
		{onFile, "batch differs", "batches equal", 2},
		{journaled, "keeps until Sync", "nothing kept", 2},
		{journaled, "keeps its journal", "restore replaces", 3},
		{plain, "keeps command", "nothing kept", 2},
		{plain, "changes command", "nothing kept", 1},
		{plain, "reuses response", "nothing kept", 2},
		{onFile, "reverses", "batches equal", 2},
		{plain, "forgets", "snapshot and restore", 2},
		{silent, "forgets", "snapshot and restore", 1},
		{viewed, "forgets", "snapshot and restore", 1},
		{viewed, "live view", "a snapshot does not change", 2},
		{plain, "merges", "restore replaces", 1},
		{onFile, "merges", "restore replaces", 4},
		{onFile, "writes in Close", "the index of a durable", 1},
		{onFile, "loses effects", "the index of a durable", 2},
		{streamed, "keeps its scratch file", "an interrupted restore", 1},
		{streamed, "has no index meanwhile", "a partial state says", 1},
	} {
		if covered[c.requirement] && !testenv.Full() {
			continue
		}
		covered[c.requirement] = true
		inVirtualTime(t, c.bug, func(t *testing.T) {
			report := reportOf(t, func(t testing.TB) { untimedChecker(t, opens(c.kind, c.bug)).test(t, draw) })
			require.Contains(t, report, "broken requirement: "+c.requirement)
			shortest := parseCase(t, report)
			require.LessOrEqual(t, len(shortest.commands()), c.commands, report)
			require.Error(t, untimedChecker(t, opens(c.kind, c.bug)).repeat(shortest, replays, replayTime))
			require.NoError(t, untimedChecker(t, opens(c.kind, "")).repeat(shortest, 1, 0))
		})
	}
}

type secondsTable struct{ *table }

func (secondsTable) Apply([]byte) ([]byte, error) {
	return time.Now().AppendFormat(nil, time.DateTime), nil
}

func TestSecondsShowInRealTime(t *testing.T) {
	t.Parallel()
	open := func(string) (raft.StateMachine, error) { return secondsTable{new(table)}, nil }
	onePause := func(t testing.TB) { Replay(t, open, Case{Duty: noClock, After: []string{"a1"}}) }
	search := func(t testing.TB) { TestStateMachine(t, open, draw) } // pauses again for each attempt to shrink
	require.Contains(t, reportOf(t, testenv.Size(onePause, search)), noClock)
}

// lockedTable lets commands wait while a view is open, as a database may that has to grow its file.
type lockedTable struct{ *viewTable }

type lockedView struct {
	raft.SnapshotView
	mu *sync.Mutex
}

func (m lockedTable) CaptureSnapshot() (raft.SnapshotView, error) {
	m.mu.Lock()
	v, err := m.viewTable.CaptureSnapshot()
	return lockedView{v, &m.mu}, err
}

func (v lockedView) Close() error {
	v.mu.Unlock()
	return nil
}

func TestCommandsMayWaitForAView(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T) {
		open := opens(func(m *table) (raft.StateMachine, error) { return lockedTable{&viewTable{table: m}}, nil }, "")
		require.NoError(t, untimedChecker(t, open).try(drawCase(0, draw), newLedger(), checkFrozen))
	}
	test(t)
	synctest.Test(t, test)
}

func TestBadInputIsExplained(t *testing.T) {
	t.Parallel()
	right := rightMachines["plain"]
	for want, test := range map[string]func(testing.TB){
		"open is nil":           func(t testing.TB) { TestStateMachine(t, nil, draw) },
		"command is nil":        func(t testing.TB) { TestStateMachine(t, right, nil) },
		"every snapshot failed": func(t testing.TB) { TestStateMachine(t, opens(plain, "no snapshot"), draw) },
		"unknown requirement":   func(t testing.TB) { Replay(t, right, Case{}) },
		"want 1 to 15":          func(t testing.TB) { NewCluster(t, 0, right) },
		"no member 1":           func(t testing.TB) { NewCluster(t, 1, right).Cut(0, 1) },
		"needs real time":       func(t testing.TB) { NewCluster(t, 1, right, WithSockets()) },
		"Lives of 0 or more":    func(t testing.TB) { Simulate(t, right, draw, Simulation{Lives: -1}) },
		"wants a rafttest.fileTable": func(t testing.TB) {
			NewCluster(t, 1, right, WithService(func(context.Context, int, *raft.Node, fileTable) {}))
		},
		"open: EOF": func(t testing.TB) {
			NewCluster(t, 3, func(string) (raft.StateMachine, error) { return nil, io.EOF })
		},
	} {
		inVirtualTime(t, want, func(t *testing.T) { require.Contains(t, reportOf(t, test), want) })
	}
}
