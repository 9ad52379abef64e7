package calls_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// appliedHistory records what all state machines of a cluster have applied, across restarts. It checks that a committed
// index never holds two commands (thesis §3.6.3, State Machine Safety), and that no state machine applies an index
// twice.
type appliedHistory struct {
	mu       sync.Mutex
	commands map[raft.Index]string
	broken   []string
}

// checkingMachine is the state machine of one run of a node.
type checkingMachine struct {
	history *appliedHistory
	id      raft.NodeID
	last    raft.Index
	applied []string
}

func (l *checkingMachine) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	h := l.history
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, command := range commands {
		if command.Index <= l.last {
			h.broken = append(h.broken, fmt.Sprintf("%s applies entry %d after %d", l.id, command.Index, l.last))
		}
		l.last = command.Index
		first, known := h.commands[command.Index]
		switch {
		case !known:
			first = string(command.Data)
			h.commands[command.Index] = first
		case first != string(command.Data):
			h.broken = append(h.broken, fmt.Sprintf("entry %d is %q on %s and was %q", command.Index, command.Data, l.id, first))
		}
		l.applied = append(l.applied, first)
		results[i].Response = strconv.AppendInt(nil, int64(len(l.applied)), 10)
	}
}

func (l *checkingMachine) Apply([]byte) ([]byte, error) { panic("ApplyBatch is there") }
func (l *checkingMachine) Snapshot() ([]byte, error)    { panic("no snapshots") }
func (l *checkingMachine) Restore([]byte) error         { panic("no snapshots") }

// clientResults records the outcomes that the clients got.
type clientResults struct {
	mu       sync.Mutex
	acked    map[string]raft.Result
	refused  map[string]error
	unknown  map[string]error
	problems []string
}

func (l *clientResults) record(command string, result raft.Result, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	isRefused, isUnknown := errors.Is(err, raft.ErrNotAccepted), errors.Is(err, raft.ErrOutcomeUnknown)
	switch {
	case err == nil:
		l.acked[command] = result
	case isRefused && !isUnknown:
		l.refused[command] = err
	case isUnknown && !isRefused:
		l.unknown[command] = err
	default:
		l.problems = append(l.problems, fmt.Sprintf("%s: of no class, or of both: %v", command, err))
	}
}

// faultRun is one run of a cluster under faults.
type faultRun struct {
	*fixture.Cluster
	random   *rand.Rand
	history  *appliedHistory
	ledger   *clientResults
	nodes    sync.Mutex // guards the members while clients use them
	restarts int
}

// Clusters of three and of five nodes, side by side, survive faults of all kinds.
func TestClustersSurviveAnHourOfFaults(t *testing.T) {
	fixture.CheckInvariants(t, !testenv.Full() && !testenv.Race) // the checks take longer with each entry
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			runWithRandomFaults(t, nodes)
		})
	}
}

// isOneSided reports whether no command was acknowledged, or none refused. A short run may have that luck.
func (l *clientResults) isOneSided() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked) == 0 || len(l.refused) == 0
}

// runWithRandomFaults runs for an hour of virtual time, or 20 minutes with more than three nodes, with continuous
// proposals and faults. Then it heals the cluster and compares the outcomes with what was applied. The default run
// is much shorter, and checks the invariants at every step.
func runWithRandomFaults(t *testing.T, nodes int) {
	length := time.Hour
	if nodes > 3 {
		length /= 3 // which takes as long
	}
	length /= testenv.Size[time.Duration](60, 1)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	began := time.Now()
	synctest.Test(t, func(t *testing.T) {
		h := &faultRun{
			random:  rand.New(rand.NewPCG(seed, uint64(nodes))),
			history: &appliedHistory{commands: map[raft.Index]string{}},
			ledger:  &clientResults{acked: map[string]raft.Result{}, refused: map[string]error{}, unknown: map[string]error{}},
		}
		h.Cluster = fixture.NewCluster(t, nodes, fixture.Options{
			Machine: func(id raft.NodeID) raft.StateMachine { return &checkingMachine{history: h.history, id: id} },
			Each: func(id raft.NodeID, config *raft.Config) {
				switch id {
				case "b":
					config.LogCacheBytes = 1
				case "c", "d":
					config.LogCacheBytes = 1 << 10
				}
			},
		})
		h.Network.Seed(seed)
		h.Start(h.IDs...)
		h.Leader()
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		for client := range 4 {
			random := rand.New(rand.NewPCG(seed, uint64(client)))
			clients.Go(func() { h.client(ctx, client, random) })
		}
		for start := time.Now(); time.Since(start) < length || time.Since(start) < time.Hour && h.ledger.isOneSided(); {
			h.injectFault()
			time.Sleep(time.Duration(1+h.random.IntN(5000)) * time.Millisecond)
		}
		cancel()
		clients.Wait()
		h.heal()
		h.checkOutcomes()
	})
	t.Logf("%v of virtual time in %v", length, time.Since(began).Round(time.Millisecond))
}

// anyNode returns a node that runs, for a client.
func (h *faultRun) anyNode(random *rand.Rand) *raft.Node {
	h.nodes.Lock()
	defer h.nodes.Unlock()
	return h.Node(h.Running()[random.IntN(len(h.Running()))])
}

// client proposes each command once, to the node that it believes to lead.
func (h *faultRun) client(ctx context.Context, client int, random *rand.Rand) {
	node := h.anyNode(random)
	for i := 0; ctx.Err() == nil; i++ {
		command := fmt.Sprintf("client %d command %d", client, i)
		if random.IntN(8) == 0 {
			for j := range 8 {
				burst := fmt.Sprintf("%s part %d", command, j)
				node.ProposeAsync([]byte(burst), func(result raft.Result, err error) { h.ledger.record(burst, result, err) })
			}
		}
		timeout, cancel := context.WithTimeout(ctx, time.Duration(1+random.IntN(2000))*time.Millisecond)
		result, err := node.Propose(timeout, []byte(command))
		cancel()
		h.ledger.record(command, result, err)
		if err != nil {
			node = h.nextNode(err, random)
		}
		time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
	}
}

// nextNode returns the node to try after an error.
func (h *faultRun) nextNode(err error, random *rand.Rand) *raft.Node {
	var hint *raft.NotLeaderError
	if errors.As(err, &hint) && hint.Leader != "" {
		h.nodes.Lock()
		defer h.nodes.Unlock()
		if node := h.Node(hint.Leader); node != nil {
			return node
		}
		return h.Node(h.Running()[0])
	}
	return h.anyNode(random)
}

func (h *faultRun) randomID() raft.NodeID { return h.IDs[h.random.IntN(len(h.IDs))] }

// injectFault injects or ends one random fault.
func (h *faultRun) injectFault() {
	ms := func(most int) time.Duration { return time.Duration(h.random.IntN(most)) * time.Millisecond }
	from, to := h.randomID(), h.randomID()
	switch h.random.IntN(12) {
	case 0, 1:
		h.Network.Heal()
	case 2:
		h.Network.Isolate(from)
	case 3:
		groups := [][]raft.NodeID{nil, nil}
		for _, id := range h.IDs {
			side := h.random.IntN(2)
			groups[side] = append(groups[side], id)
		}
		h.Network.Partition(groups...)
	case 4:
		h.Network.Cut(from, to)
	case 5:
		h.Network.Drop(from, "", h.random.Float64()/2)
	case 6:
		shortest := ms(50)
		h.Network.Delay(from, "", shortest, shortest+ms(200))
	case 7:
		h.Network.Duplicate("", to, h.random.Float64())
	case 8, 9:
		h.endNode(from)
	default:
		h.restartAll()
	}
}

// endNode stops or kills a node, unless it is the last one running.
func (h *faultRun) endNode(id raft.NodeID) {
	if !h.IsRunning(id) || len(h.Running()) == 1 {
		return
	}
	kills := h.random.IntN(2) == 0
	if !kills { // Stop takes a while, and a client that waits for the lock would stop the bubble's clock
		require.NoError(h.T, h.Node(id).Stop(context.Background()))
	}
	h.nodes.Lock()
	defer h.nodes.Unlock()
	if kills {
		h.Kill(id)
	} else {
		h.CheckExit(h.Members[id])
	}
}

// restartAll starts all nodes that do not run.
func (h *faultRun) restartAll() {
	h.nodes.Lock()
	defer h.nodes.Unlock()
	for _, id := range h.IDs {
		if !h.IsRunning(id) {
			h.Start(id)
			h.restarts++
		}
	}
}

// heal ends all faults and waits until all nodes have applied the whole log.
func (h *faultRun) heal() {
	h.Network.Heal()
	h.restartAll()
	ctx, cancel := context.WithTimeout(h.T.Context(), time.Minute)
	defer cancel()
	leader := h.Leader()
	_, err := h.Node(leader).Propose(ctx, []byte("the last word"))
	if errors.Is(err, raft.ErrNotLeader) { // a handover that began under the faults has ended
		leader = h.Leader()
		_, err = h.Node(leader).Propose(ctx, []byte("the last word"))
	}
	require.NoError(h.T, err)
	h.Eventually(convergeTime, "the last word everywhere", func() bool {
		for _, id := range h.IDs {
			if s := h.Status(id); s.AppliedIndex != h.Status(leader).LastIndex {
				return false
			}
		}
		return true
	})
}

// checkOutcomes compares the clients' outcomes with what was applied.
func (h *faultRun) checkOutcomes() {
	t := h.T
	require.Empty(t, h.history.broken)
	require.Empty(t, h.ledger.problems)
	applied := h.Members["a"].Machine.(*checkingMachine).applied
	for _, id := range h.IDs {
		require.True(t, slices.Equal(applied, h.Members[id].Machine.(*checkingMachine).applied), "%s equals a", id)
	}
	times := map[string]int{}
	for _, command := range applied {
		times[command]++
		require.LessOrEqual(t, times[command], 1, "%s was proposed once", command)
	}
	for command, result := range h.ledger.acked {
		require.Equal(t, command, h.history.commands[result.Index], "entry %d", result.Index)
		require.Equal(t, 1, times[command], command)
	}
	for command, err := range h.ledger.refused {
		require.Zero(t, times[command], "%s: %v", command, err)
	}
	late := 0
	for command := range h.ledger.unknown {
		late += times[command]
	}
	answered := len(h.ledger.acked) + late + 1 // the last word
	require.Len(t, applied, answered, "only proposed commands are applied")
	require.NotEmpty(t, h.ledger.acked)
	require.NotEmpty(t, h.ledger.refused)
	t.Logf("%d terms, %d restarts; %d acknowledged, %d refused, %d unknown, of which %d were applied",
		h.Status("a").Term, h.restarts, len(h.ledger.acked), len(h.ledger.refused), len(h.ledger.unknown), late)
}
