package hosts_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// ledger is a DurableStateMachine. It outlives its host, as a database on another volume does.
type ledger struct {
	mu    sync.Mutex
	state struct {
		Index    raft.Index
		Commands []string
	}
}

func (l *ledger) Apply([]byte) ([]byte, error) { panic("ApplyBatch takes its place") }

func (l *ledger) ApplyBatch(commands []raft.Command, _ []raft.ApplyResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range commands {
		l.state.Index, l.state.Commands = c.Index, append(l.state.Commands, string(c.Data))
	}
}

func (l *ledger) Snapshot() ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return json.Marshal(l.state)
}

func (l *ledger) Restore(snapshot []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return json.Unmarshal(snapshot, &l.state)
}

func (l *ledger) AppliedIndex() (raft.Index, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Index, nil
}

func (l *ledger) Sync() (raft.Index, error) { return l.AppliedIndex() }

func (l *ledger) Seen() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.state.Commands)
}

// ledgers is a fleet whose state machines are ledgers.
type ledgers struct {
	*fleet
	configure func(*raft.HostConfig)
	onOpen    func(id raft.NodeID, isNew bool, config *raft.Config) error // is called first, and may refuse

	mu   sync.Mutex
	kept map[string]*ledger // by host and group
}

// withLedgers runs a test with hosts that have started. Their logs are short.
func withLedgers(t *testing.T, hosts int, configure func(*raft.HostConfig), test func(*testing.T, *ledgers)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &ledgers{configure: configure, kept: map[string]*ledger{}}
		l.fleet = newFleet(t, hosts, options{configure: func(c *raft.HostConfig) {
			c.SnapshotEntries, c.TrailingEntries, c.Open = 2, 1, l.open
			if l.configure != nil {
				l.configure(c)
			}
		}})
		l.start(l.ids...)
		test(t, l)
	})
}

func (l *ledgers) open(group raft.GroupID, isNew bool, config *raft.Config) (raft.StateMachine, error) {
	l.mu.Lock()
	onOpen := l.onOpen
	l.mu.Unlock()
	if onOpen != nil {
		if err := onOpen(config.ID, isNew, config); err != nil {
			return nil, err
		}
	}
	if isNew {
		l.put(config.ID, group, nil)
	}
	return l.of(config.ID, group), nil
}

func (l *ledgers) setOnOpen(onOpen func(raft.NodeID, bool, *raft.Config) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.onOpen = onOpen
}

func (l *ledgers) put(id raft.NodeID, group raft.GroupID, state *ledger) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kept[fmt.Sprint(id, group)] = state
}

func (l *ledgers) of(id raft.NodeID, group raft.GroupID) *ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := fmt.Sprint(id, group)
	if l.kept[key] == nil {
		l.kept[key] = new(ledger)
	}
	return l.kept[key]
}

func admitNone(c *raft.HostConfig) {
	c.Admit = func(context.Context, raft.JoinRequest) error { return errors.New("Admit says no") }
}

var written = []string{"1", "2", "3", "4", "5"}

// begin founds a group, and waits until the founders have applied the commands in written.
func (l *ledgers) begin(group raft.GroupID, founders ...raft.NodeID) {
	l.t.Helper()
	l.createOnAll(group, founders...)
	for _, command := range written {
		l.propose(group, command)
	}
	l.await(group, written, founders...)
}

func (l *ledgers) await(group raft.GroupID, commands []string, ids ...raft.NodeID) {
	l.t.Helper()
	for _, id := range ids {
		l.eventually(fmt.Sprint(id, " has ", commands), func() bool {
			return l.has(id, group) && l.node(id, group).Status().Readiness(raft.ReadyOptions{}).Err() == nil && slices.Equal(l.of(id, group).Seen(), commands)
		})
	}
}

// foreignLedger returns a state that no log of a test leads to.
func foreignLedger() *ledger {
	l := new(ledger)
	l.ApplyBatch([]raft.Command{{Index: 3, Data: []byte("foreign")}}, nil)
	return l
}

// The old state may be another group's, or half restored: the record of a restore is lost with the directory.
func TestLocalReadWaitsUntilTheOldStateIsDiscarded(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, admitAll, func(t *testing.T, l *ledgers) {
		l.begin(1, abc...)
		l.makeLeader(1, "a")
		l.network.Isolate("c")
		l.put("c", 1, foreignLedger())
		l.wipe("c")
		n, seen := l.create("c", 1, abc...), make(chan []string, 1)
		go func() {
			_, err := n.Read(t.Context(), raft.ReadOptions{Level: raft.ReadLocal})
			assert.NoError(t, err)
			seen <- l.of("c", 1).Seen()
		}()
		time.Sleep(convergeTime)
		require.Empty(t, seen)
		l.network.Heal()
		require.NotContains(t, testenv.Await(t, seen, "the read"), "foreign")
	})
}

func TestInterruptedDiscardIsRepeated(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func() error{
		"error":  func() error { return errors.New("interrupted") },
		"panic":  func() error { panic("interrupted") },
		"Goexit": func() error { runtime.Goexit(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			keepsLog := func(c *raft.HostConfig) { // a snapshot would replace the old state in any case
				admitAll(c)
				c.SnapshotEntries = 1000
			}
			withLedgers(t, 3, keepsLog, func(t *testing.T, l *ledgers) {
				l.begin(1, abc...)
				l.put("c", 1, foreignLedger())
				l.setOnOpen(func(_ raft.NodeID, isNew bool, _ *raft.Config) error {
					if isNew {
						return fail()
					}
					return nil
				})
				l.wipe("c")
				l.eventually("the replica has stopped", func() bool { return l.has("c", 1) && l.node("c", 1).Err() != nil })
				require.ErrorContains(t, l.node("c", 1).Err(), "cannot discard the old state")
				l.crash("c")
				l.setOnOpen(nil)
				l.start("c")
				l.await(1, written, "c")
			})
		})
	}
}

func TestAdmittedReplicaStopsIfOpenKeepsTheOldState(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll, open: firstIsDurable().open}, func(t *testing.T, f *fleet) {
		f.found(1)
		time.Sleep(electionTimeout)
		f.wipe("c")
		f.eventually("the replica has stopped", func() bool { return f.has("c", 1) && f.node("c", 1).Err() != nil })
		require.ErrorContains(t, f.node("c", 1).Err(), "has not returned an empty state")
	})
}

func TestCreateReturnsWithTheLastStateMachineIfNothingIsAtStake(t *testing.T) {
	t.Parallel()
	withLedgers(t, 1, nil, func(t *testing.T, l *ledgers) {
		l.create("a", 1, "a")
		held := l.of("a", 1)
		l.propose(1, "1")
		require.Equal(t, []string{"1"}, held.Seen())
	})
}

// Each Admit reads the state machine that was opened with it. On a healed host the first of those stays empty.
func TestHealedReplicaAsksTheAdmitOfItsStateMachine(t *testing.T) {
	t.Parallel()
	o := options{open: func(_ raft.NodeID, _ raft.GroupID, c *raft.Config, r *recorder) (raft.StateMachine, error) {
		c.Admit = func(context.Context, raft.JoinRequest) error {
			if len(r.Seen()) == 0 {
				return errors.New("the list of allowed hosts is empty")
			}
			return nil
		}
		return r, nil
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(1)
		f.makeLeader(1, "a")
		f.wipe("c")
		time.Sleep(convergeTime)
		f.makeLeader(1, "c")
		f.wipe("b")
		require.Equal(t, []string{"first"}, f.awaitEqual(1, abc...))
	})
}
