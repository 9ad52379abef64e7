package snapshots_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Clusters for the tests of Node.Restore, and the stages at which a restore can be paused.

const (
	ownCommand    = "before the restore"
	backupCommand = "in the backup"

	// backupIndex is far above the logs of these clusters, and above the indexes that a restore skips.
	backupIndex raft.Index = 1 << 30

	// manyPieces is more bytes of a state than a leader appends before the first are committed.
	manyPieces = 9 * 256 << 10
)

type machineKind string

const (
	plainKind     machineKind = "plain"
	streamingKind machineKind = "streaming"
	durableKind   machineKind = "durable"
)

var machineKinds = []machineKind{durableKind, streamingKind, plainKind}

// forKinds runs a test in a bubble for each kind of state machine.
func forKinds(t *testing.T, kinds []machineKind, f func(*testing.T, machineKind)) {
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(t, kind) }) })
	}
}

// restoreHook runs after a state machine has checked a backup or replaced its state, and decides what that call returns.
type restoreHook struct {
	after atomic.Pointer[func(call int) error]
	calls atomic.Int64
}

// set counts the calls from 1 again.
func (h *restoreHook) set(after func(call int) error) {
	h.calls.Store(0)
	h.after.Store(&after)
}

// restore drops the padding of a state, which is slow to parse.
func (h *restoreHook) restore(m raft.StateMachine, state []byte) error {
	state, _, _ = bytes.Cut(state, []byte{0})
	if len(state) == 0 {
		state = []byte("null")
	}
	call, err := int(h.calls.Add(1)), m.Restore(state)
	if after := h.after.Load(); after != nil && err == nil {
		return (*after)(call)
	}
	return err
}

// check restores into a temporary instance.
func (h *restoreHook) check(temporary raft.StateMachine, r io.Reader) (raft.Index, error) {
	state, err := io.ReadAll(r)
	if err == nil {
		err = h.restore(temporary, state)
	}
	if durable, ok := temporary.(*fixture.DurableMachine); ok {
		return durable.Current.Applied, err
	}
	return 0, err
}

type hookedPlain struct {
	*fixture.Recorder
	hook *restoreHook
}

func (m hookedPlain) Restore(state []byte) error { return m.hook.restore(m.Recorder, state) }

func (m hookedPlain) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	return m.hook.check(fixture.NewRecorder(), r)
}

type hookedStreamer struct {
	*fixture.Streamer
	hook *restoreHook
}

func (m hookedStreamer) RestoreFrom(ctx context.Context, r io.Reader) error {
	var state bytes.Buffer
	if _, err := io.Copy(&state, contextBound{ctx, r}); err != nil {
		return err
	}
	return m.hook.restore(&m.Recorder, state.Bytes())
}

func (m hookedStreamer) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	return m.hook.check(fixture.NewRecorder(), r)
}

type contextBound struct {
	ctx context.Context
	r   io.Reader
}

func (r contextBound) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}

type hookedDurable struct {
	*fixture.DurableMachine
	hook *restoreHook
}

func (m hookedDurable) Restore(state []byte) error { return m.hook.restore(m.DurableMachine, state) }

func (m hookedDurable) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	return m.hook.check(new(fixture.DurableMachine), r)
}

// restorable is a cluster that a leads, and that has applied ownCommand.
type restorable struct {
	*fixture.Cluster
	kind     machineKind
	hook     restoreHook // of a
	durables map[raft.NodeID]*fixture.DurableMachine
}

// startRestorable starts n voters. A durable state machine loses at each start what it has not synced.
func startRestorable(t *testing.T, n int, kind machineKind, options fixture.Options) *restorable {
	c := newRestorable(t, n, kind, options)
	c.StartWith(c.IDs...)
	c.Propose("a", ownCommand)
	c.AwaitApplied(ownCommand)
	return c
}

func newRestorable(t *testing.T, n int, kind machineKind, options fixture.Options) *restorable {
	c := &restorable{kind: kind, durables: map[raft.NodeID]*fixture.DurableMachine{}}
	options.Machine = func(id raft.NodeID) raft.StateMachine {
		hook := new(restoreHook)
		if id == "a" {
			hook = &c.hook
		}
		switch kind {
		case plainKind:
			return hookedPlain{fixture.NewRecorder(), hook}
		case streamingKind:
			return hookedStreamer{new(fixture.Streamer), hook}
		}
		if c.durables[id] == nil {
			c.durables[id] = new(fixture.DurableMachine)
		}
		c.durables[id].Crash()
		return hookedDurable{c.durables[id], hook}
	}
	c.Cluster = fixture.NewCluster(t, n, options)
	return c
}

// backupOf returns a backup of commands at backupIndex, with zeros behind the state.
func (c *restorable) backupOf(padding int, commands ...string) []byte {
	var state any = commands
	if c.kind == durableKind {
		state = fixture.DurableState{Commands: commands, Applied: backupIndex}
	}
	data, err := json.Marshal(state)
	require.NoError(c.T, err)
	return writtenBackup(c.T, backupIndex, append(data, make([]byte, padding)...))
}

func writtenBackup(t *testing.T, last raft.Index, state []byte) []byte {
	backup := bytes.NewBuffer(make([]byte, 0, len(state)+1024))
	require.NoError(t, raft.WriteBackup(backup, raft.EntryID{Index: last, Term: 7}, bytes.NewReader(state)))
	return backup.Bytes()
}

// restore requires that a restore succeeds, with an index above the log's and the backup's.
func restore(c *fixture.Cluster, id raft.NodeID, backup []byte) raft.Index {
	c.T.Helper()
	last, _, err := raft.InspectBackup(bytes.NewReader(backup))
	require.NoError(c.T, err)
	before := c.Status(id)
	index, err := c.Node(id).Restore(fixture.TimeoutContext(c.T), bytes.NewReader(backup))
	require.NoError(c.T, err)
	require.Greater(c.T, index, max(before.LastIndex, last.Index))
	require.GreaterOrEqual(c.T, c.Status(id).AppliedIndex, index)
	return index
}

func restoreLater(c *fixture.Cluster, ctx context.Context, id raft.NodeID, backup io.Reader) <-chan fixture.Outcome {
	node, ended := c.Node(id), make(chan fixture.Outcome, 1)
	go func() {
		index, err := node.Restore(ctx, backup)
		ended <- fixture.Outcome{Result: raft.Result{Index: index}, Err: err}
	}()
	return ended
}

// requireNotRestored requires that a restore is refused, and returns the error.
func requireNotRestored(c *fixture.Cluster, id raft.NodeID, backup io.Reader) error {
	c.T.Helper()
	index, err := c.Node(id).Restore(fixture.TimeoutContext(c.T), backup)
	fixture.RequireRefused(c.T, err)
	require.Zero(c.T, index)
	return err
}

// requireLasting requires that all running nodes reach a state, add a command to it, and keep both across a restart.
func requireLasting(c *fixture.Cluster, commands ...string) {
	c.T.Helper()
	c.AwaitApplied(commands...)
	c.Propose(c.Leader(), "afterwards")
	commands = append(slices.Clone(commands), "afterwards")
	c.AwaitApplied(commands...)
	c.Restart(c.Running()...)
	c.Leader()
	c.AwaitApplied(commands...)
}

// requireOnlySnapshots requires that a node has no temporary files among its snapshots.
func requireOnlySnapshots(c *fixture.Cluster, id raft.NodeID) {
	c.T.Helper()
	synctest.Wait()
	files, err := os.ReadDir(c.ReplicaDir(id) + "/snapshots")
	require.NoError(c.T, err)
	for _, file := range files {
		require.True(c.T, strings.HasSuffix(file.Name(), ".snap") || file.Name() == "checkpoint", "%s has the file %s", id, file.Name())
	}
}

// restoreStage is how far a restore on a has come. Stages that hold messages back need other voters, and
// buildingSnapshot needs a disk in memory.
type restoreStage int

const (
	readingBackup      restoreStage = iota // half of it is read
	announcing                             // no follower has the configuration that begins the restore
	checkingBackup                         // the state machine has read the backup, and has not returned
	sendingPieces                          // the followers have the first piece, and the leader has not appended the last
	sendingDecision                        // only the leader has the decision
	committingDecision                     // the followers have it too, and the leader does not know that
	buildingSnapshot                       // the decision is committed
	campaigning                            // the leader has the snapshot, and no votes for the next term
	switchingState                         // its state machine has the new state, and has not returned
)

var restoreStages = map[string]restoreStage{
	"reading": readingBackup, "announcing": announcing, "checking": checkingBackup, "pieces": sendingPieces,
	"deciding": sendingDecision, "committing": committingDecision, "building": buildingSnapshot, "campaigning": campaigning,
	"switching": switchingState,
}

// pausedRestore is a call of Restore that waits at a stage until resume.
type pausedRestore struct {
	ended  <-chan fixture.Outcome
	cancel context.CancelFunc
	resume func()
}

// restoreIn returns what the last configuration among some entries says about a restore, and whether there is a piece.
func restoreIn(message any) (r proto.Restore, hasPiece bool) {
	if request, ok := message.(*raft.AppendEntries); ok {
		for entry := range request.Entries.All() {
			hasPiece = hasPiece || entry.Kind == raft.EntryRestorePiece
			if entry.Kind == raft.EntryConfiguration || entry.Kind == raft.EntryWideConfiguration {
				configuration, _ := proto.DecodeConfiguration(entry.Index, entry.Data)
				r = configuration.Restore
			}
		}
	}
	return r, hasPiece
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// pauseRestore has a restore backupCommand, up to a stage.
func (c *restorable) pauseRestore(stage restoreStage) pausedRestore {
	c.T.Helper()
	var isReached atomic.Bool
	resumed, disk := make(chan struct{}), c.Disk("a")
	wait := func() {
		isReached.Store(true)
		<-resumed
	}
	c.hook.set(func(call int) error {
		if call == map[restoreStage]int{checkingBackup: 1, switchingState: 2}[stage] {
			wait()
		}
		return nil
	})
	c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		r, hasPiece := restoreIn(message)
		_, isAppend := message.(*raft.AppendEntries)
		_, isAnswer := message.(*raft.AppendResponse)
		_, isVote := message.(*raft.VoteRequest)
		isDue, isLost := false, false
		switch stage {
		case announcing:
			isDue, isLost = r.IsUnderWay(), isAppend && from == "a"
		case sendingPieces:
			isDue, isLost = hasPiece, isAnswer && to == "a"
		case sendingDecision:
			isDue, isLost = r.IsDecided(), isAppend && from == "a"
		case committingDecision:
			isDue, isLost = r.IsDecided(), isAnswer && to == "a"
		case buildingSnapshot:
			if r.IsDecided() && !isReached.Swap(true) {
				disk.StallReads()
			}
		case campaigning:
			isDue, isLost = isVote && from == "a", isVote && from == "a"
		}
		if isDue {
			isReached.Store(true)
		}
		return raft.Verdict{Drop: isLost && isReached.Load()}
	})
	padding := 0
	if stage == sendingPieces {
		padding = manyPieces
	}
	backup := c.backupOf(padding, backupCommand)
	middle := readerFunc(func([]byte) (int, error) {
		if stage == readingBackup {
			wait()
		}
		return 0, io.EOF
	})
	ctx, cancel := context.WithCancel(c.T.Context())
	p := pausedRestore{cancel: cancel, resume: sync.OnceFunc(func() {
		c.Network.Intercept(nil)
		close(resumed)
		if stage == buildingSnapshot && isReached.Load() {
			disk.ResumeReads()
		}
	})}
	c.T.Cleanup(p.resume)
	p.ended = restoreLater(c.Cluster, ctx, "a", io.MultiReader(bytes.NewReader(backup[:len(backup)/2]), middle, bytes.NewReader(backup[len(backup)/2:])))
	c.Eventually(convergeTime, "the stage of the restore", isReached.Load)
	synctest.Wait()
	require.Empty(c.T, p.ended)
	return p
}

// requireAllOrNothing requires that all running nodes reach the state that the outcome of a restore says, or that
// each of them resolves. It returns that state.
func (c *restorable) requireAllOrNothing(stage restoreStage, o fixture.Outcome) string {
	c.T.Helper()
	isRestored := o.Err == nil
	switch {
	case stage < sendingDecision && o.Err != nil:
		fixture.RequireRefused(c.T, o.Err)
	case o.Err != nil:
		unknown := fixture.RequireUnknown(c.T, o.Err)
		for i, id := range c.Running() {
			committed, err := c.Node(id).Resolve(fixture.TimeoutContext(c.T), unknown.Index, unknown.Term)
			require.NoError(c.T, err, "Resolve on %s", id)
			require.True(c.T, i == 0 || committed == isRestored, "%s resolves it otherwise", id)
			isRestored = committed
		}
	}
	require.True(c.T, isRestored || stage < buildingSnapshot, "the decision was committed")
	state := map[bool]string{false: ownCommand, true: backupCommand}[isRestored]
	c.AwaitApplied(state)
	return state
}

// atEachStage pauses a restore in three voters. In the default run the kinds of state machine take turns.
func atEachStage(t *testing.T, options fixture.Options, f func(*testing.T, *restorable, restoreStage, pausedRestore)) {
	t.Parallel()
	for name, stage := range restoreStages {
		one := machineKinds[int(stage)%len(machineKinds)]
		t.Run(name, func(t *testing.T) {
			forKinds(t, testenv.Size([]machineKind{one}, machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, options)
				f(t, c, stage, c.pauseRestore(stage))
			})
		})
	}
}

// crash kills nodes, which may wait at the stage.
func (p pausedRestore) crash(c *restorable, ids ...raft.NodeID) {
	for _, id := range ids {
		c.Members[id].Kill()
	}
	synctest.Wait()
	p.resume()
	c.Kill(ids...)
}
