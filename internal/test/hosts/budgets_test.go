package hosts_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func counters(raft.NodeID, raft.GroupID, *raft.Config, *recorder) (raft.StateMachine, error) {
	return new(fixture.Counter), nil
}

// slowDisks gives each sync a duration, so that virtual time passes under load.
func (f *fleet) slowDisks(d time.Duration) {
	for _, id := range f.ids {
		f.slowDisk(id, d)
	}
}

func (f *fleet) slowDisk(id raft.NodeID, d time.Duration) {
	f.machines[id].disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			time.Sleep(d)
		}
		return nil
	})
}

// peaks are the largest values that a fleet has shown.
type peaks struct{ memory, log, files int64 }

// watch samples the status of all hosts until stop is called.
func (f *fleet) watch() (stop func() peaks) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan peaks, 1)
	go func() {
		var most peaks
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			for _, id := range f.ids {
				s := f.host(id).Status()
				most = peaks{max(most.memory, s.MemoryBytes), max(most.log, s.LogBytes), max(most.files, s.LogFileBytes)}
			}
		}
		result <- most
	}()
	f.t.Cleanup(cancel)
	return func() peaks { cancel(); return <-result }
}

func (f *fleet) terms(groups []raft.GroupID) (terms []raft.Term) {
	for _, group := range groups {
		terms = append(terms, f.leading(group).Leader().Term)
	}
	return terms
}

// write commits commands in a group, at whichever replica leads, and repeats those that are refused for a moment.
func (f *fleet) write(group raft.GroupID, commands int, command []byte) {
	for refusals := 0; commands > 0; {
		err := errors.New("no leader")
		if leader := f.leaderNow(group); leader != "" {
			n, _ := f.host(leader).Node(group)
			_, err = n.Propose(context.Background(), command)
		}
		if err == nil {
			commands, refusals = commands-1, 0
		} else if refusals++; refusals < 100 {
			time.Sleep(heartbeat)
		} else {
			assert.NoError(f.t, err, "group %d", group)
			return
		}
	}
}

// One group blocks in Apply on all hosts while its callers go on, one floods, and one panics. The others notice nothing.
func TestNoisyNeighboursStopNoOtherGroup(t *testing.T) {
	t.Parallel()
	const blocked, flooding, panicking, memoryBytes, commandBytes = 1, 2, 3, 4 << 20, 8 << 10
	var gate vfs.Gate
	o := options{
		configure: func(c *raft.HostConfig) { c.MemoryBytes, c.LogBytes = memoryBytes, 16<<20 },
		open: func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			r.before = func(command []byte) {
				if group == blocked {
					gate.Pass()
				} else if string(command) == "panic" {
					panic("a bug of the application")
				}
			}
			return r, nil
		},
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		quiet := f.found(6)[3:]
		terms := f.terms(quiet)
		f.slowDisks(5 * time.Millisecond)
		gate.Hold()
		defer gate.Release()
		stopWatching := f.watch()
		failing := f.leading(panicking)
		_, err := failing.Propose(t.Context(), []byte("panic"))
		require.Error(t, err)

		ctx, cancel := context.WithCancel(t.Context())
		var noise sync.WaitGroup
		var refused atomic.Int64
		for _, group := range []raft.GroupID{blocked, flooding} {
			n, command := f.leading(group), make([]byte, commandBytes)
			noise.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
					for range 100 {
						n.ProposeAsync(command, func(_ raft.Result, err error) {
							if errors.Is(err, raft.ErrOverloaded) {
								refused.Add(1)
							}
						})
					}
				}
			})
		}
		for range testenv.Size(8, 40) {
			for _, group := range quiet {
				began := time.Now()
				f.propose(group, "quiet")
				require.Less(t, time.Since(began), heartbeat)
			}
			time.Sleep(heartbeat)
		}
		cancel()
		noise.Wait()
		most := stopWatching()
		require.Positive(t, refused.Load(), "the noise has met its bounds")
		require.Greater(t, most.memory, int64(memoryBytes/8))
		require.LessOrEqual(t, most.memory, int64(memoryBytes))
		require.Equal(t, terms, f.terms(quiet), "there was no election")
		for _, id := range abc {
			require.NoError(t, f.host(id).Err())
		}
		require.ErrorContains(t, failing.Err(), "a bug of the application")
	})
}

// logFileBytes asks the file system what the log in a directory takes.
func logFileBytes(t *testing.T, dir string) (sum int64) {
	synctest.Wait() // so that no file is renamed meanwhile
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		info, err := entry.Info()
		require.NoError(t, err)
		if !info.IsDir() {
			sum += info.Size()
		}
	}
	return sum
}

// stayAwake lets time pass, and keeps groups from falling asleep, which would empty their caches.
func (f *fleet) stayAwake(groups []raft.GroupID, d time.Duration) {
	for range d / heartbeat {
		time.Sleep(heartbeat)
		for _, group := range groups {
			_, _ = f.leading(group).ReadIndex(f.t.Context()) // a leader whose log is too long may be handing over
		}
	}
	synctest.Wait()
}

func TestHeapAndDiskStayWithinTheBudgets(t *testing.T) {
	testenv.FullOnly(t, "writes ten times the budget, with the process to itself")
	const groups, callers, commandBytes, segmentBytes = 32, 4, 4 << 10, 256 << 10
	const logBytes = 16 << 20
	memoryBytes, root := logBytes/2, testenv.TempDir(t)
	o := options{open: counters, configure: func(c *raft.HostConfig) {
		c.Storage, c.DataDir, c.SegmentBytes = nil, root+"/"+string(c.ID), segmentBytes
		c.MemoryBytes, c.LogBytes = memoryBytes, logBytes
	}, connect: overPipes(testenv.NewPipeNetwork())}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		all := f.found(groups)
		before := testenv.HeapBytes()
		var heap, heapUnderLoad int
		var most peaks
		for range 10 {
			var load sync.WaitGroup
			var mu sync.Mutex
			for i := range groups * callers {
				load.Go(func() {
					commands := logBytes / commandBytes / groups / callers
					for k := range commands {
						f.write(all[i%groups], 1, make([]byte, commandBytes))
						if i == 0 && k == commands/2 {
							heapUnderLoad = max(heapUnderLoad, (testenv.HeapBytes()-before)/len(abc))
						}
						s := f.host(abc[i%3]).Status()
						mu.Lock()
						most = peaks{max(most.memory, s.MemoryBytes), max(most.log, s.LogBytes), max(most.files, s.LogFileBytes)}
						mu.Unlock()
					}
				})
			}
			load.Wait()
			most.files = max(most.files, logFileBytes(t, root+"/a"))
			f.stayAwake(all, 2*electionTimeout) // a bubble keeps the stopped timer of each write to a pipe until it is due
			heap = max(heap, (testenv.HeapBytes()-before)/len(abc))
		}
		t.Logf("for each host: %d bytes of heap, %d under load, %+v; MemoryBytes %d, LogBytes %d", heap, heapUnderLoad, most, memoryBytes, logBytes)
		var committed uint64
		for _, id := range abc {
			committed += f.host(id).Metrics().ProposalsCommitted
		}
		require.GreaterOrEqual(t, committed*commandBytes, uint64(10*logBytes))
		require.LessOrEqual(t, heap, memoryBytes)
		require.LessOrEqual(t, heapUnderLoad, memoryBytes+2<<20, "the buffers of writes are not in the budget")
		require.LessOrEqual(t, most.memory, int64(memoryBytes))
		require.LessOrEqual(t, most.log, int64(logBytes))
		require.LessOrEqual(t, most.files, int64(3*logBytes+8*segmentBytes))
	})
}

// All logs reach their parts at the same moment, and each has commands under way.
func TestLogsStayWithinTheBudgetWhileSnapshotsLag(t *testing.T) {
	testenv.FullOnly(t, "writes six times the budget")
	t.Parallel()
	const groups, callers, commandBytes, logBytes = 32, 4, 4 << 10, 4 << 20
	for _, slow := range [][]raft.NodeID{abc, {"c"}} {
		o := options{
			configure: func(c *raft.HostConfig) { c.MemoryBytes, c.LogBytes, c.SegmentBytes = logBytes/2, logBytes, 1<<20 },
			open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
				if slices.Contains(slow, id) {
					return new(lateSnapshots), nil
				}
				return new(fixture.Counter), nil
			},
		}
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, 3, o)
			for _, m := range f.machines {
				m.disk.SetCapacity(1 << 30)
			}
			f.start(abc...)
			all := f.found(groups)
			f.slowDisks(5 * time.Millisecond)
			stopWatching := f.watch()
			var load sync.WaitGroup
			for i := range groups * callers {
				load.Go(func() { f.write(all[i%groups], 3*logBytes/commandBytes/groups/callers, make([]byte, commandBytes)) })
			}
			load.Wait()
			require.LessOrEqual(t, stopWatching().log, int64(logBytes), "slow: %v", slow)
		})
	}
}

// lateSnapshots is a state machine whose snapshots take time.
type lateSnapshots struct{ fixture.Counter }

func (*lateSnapshots) Snapshot() ([]byte, error) {
	time.Sleep(heartbeat)
	return nil, nil
}

// slowState is a state machine with a large snapshot that takes time to write.
type slowState struct {
	fixture.Counter
	writing *gauge
}

const slowStateBytes = 600 << 10

func (s *slowState) CaptureSnapshot() (raft.SnapshotView, error) { return s, nil }
func (s *slowState) Close() error                                { return nil }

func (s *slowState) WriteTo(_ context.Context, w io.Writer) error {
	s.writing.add(1)
	defer s.writing.add(-1)
	time.Sleep(heartbeat)
	_, err := w.Write(make([]byte, slowStateBytes))
	return err
}

func (s *slowState) RestoreFrom(_ context.Context, r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

// gauge is a number and its largest value.
type gauge struct {
	mu        sync.Mutex
	now, most int
}

func (g *gauge) add(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now += n
	g.most = max(g.most, g.now)
}

func (g *gauge) peak() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.most
}

func TestHostWritesSendsAndReceivesFourSnapshotsAtATime(t *testing.T) {
	t.Parallel()
	const rate = 8 << 20
	writing := map[raft.NodeID]*gauge{"a": {}, "b": {}, "c": {}}
	o := options{
		configure: func(c *raft.HostConfig) { c.SnapshotEntries, c.TrailingEntries, c.SnapshotRate = 12, 1, rate },
		open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
			return &slowState{writing: writing[id]}, nil
		},
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		groups := f.found(14)
		f.stop("c")
		for i, group := range groups {
			f.makeLeader(group, abc[i%2])
		}
		time.Sleep(2 * electionTimeout) // until then the leaders keep entries for c
		for _, group := range groups {
			f.write(group, 14, nil)
		}
		for _, group := range groups {
			f.eventually("the leader has compacted its log", func() bool { return f.leading(group).Status().FirstIndex > 9 })
		}
		require.Equal(t, 4, writing["a"].peak())

		f.start("c")
		began, sending, receiving := time.Now(), 0, 0
		f.eventually("c has all snapshots", func() bool {
			synctest.Wait() // otherwise a slot may pass from a group that is counted to one that is not yet
			sent, received := 0, 0
			for _, group := range groups {
				if slices.ContainsFunc(f.node("a", group).Status().Peers, func(p raft.PeerStatus) bool { return p.Snapshot != nil }) {
					sent++
				}
				if r := f.node("c", group).Status().Receiving; r != nil && r.Done > 0 {
					received++
				}
			}
			sending, receiving = max(sending, sent), max(receiving, received)
			return !slices.ContainsFunc(groups, func(group raft.GroupID) bool { return f.node("c", group).Status().SnapshotIndex == 0 })
		})
		require.Equal(t, []int{4, 4}, []int{sending, receiving})
		paced := 7 * (512 << 10) // of the snapshots of one leader, all but the last chunks
		require.Greater(t, time.Since(began), time.Duration(paced)*time.Second/rate*3/4, "the rate is that of the host")
	})
}

// hangingState is a state machine that blocks while its state is captured, or while that is written.
type hangingState struct {
	slowState
	capture, write func()
}

func (s *hangingState) CaptureSnapshot() (raft.SnapshotView, error) {
	s.capture()
	return s, nil
}

func (s *hangingState) WriteTo(context.Context, io.Writer) error {
	s.write()
	return nil
}

// foundAlone founds the groups from 1 to count, with host a as their only member.
func (f *fleet) foundAlone(count int) (groups []raft.GroupID) {
	for group := range raft.GroupID(count) {
		f.create("a", group+1, "a")
		groups = append(groups, group+1)
	}
	for _, group := range groups {
		f.leader(group)
	}
	return groups
}

func TestHangingSnapshotsKeepNoOtherGroupFromCompacting(t *testing.T) {
	t.Parallel()
	const hanging = 4
	var gate vfs.Gate
	for name, state := range map[string]*hangingState{
		"capture": {capture: gate.Pass, write: func() {}},
		"write":   {capture: func() {}, write: gate.Pass},
	} {
		o := options{
			configure: func(c *raft.HostConfig) { c.SnapshotEntries = 12 },
			open: func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
				if group <= hanging {
					return state, nil
				}
				return new(fixture.Counter), nil
			},
		}
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, o, func(t *testing.T, f *fleet) {
				gate = vfs.Gate{}
				gate.Hold()
				defer gate.Release()
				groups := f.foundAlone(hanging + 1)
				for _, group := range groups {
					for range 14 {
						f.node("a", group).ProposeAsync(nil, nil)
					}
					time.Sleep(heartbeat)
				}
				healthy := f.node("a", groups[hanging])
				require.Zero(t, healthy.Status().SnapshotIndex, "it waits for a slot")
				time.Sleep(11 * electionTimeout)
				require.Positive(t, healthy.Status().SnapshotIndex)
			})
		})
	}
}

// slowCapture is a state machine whose captures and writes take a while.
type slowCapture struct {
	slowState
	open *gauge
}

const slowCaptureTime = 6 * electionTimeout

func (s *slowCapture) CaptureSnapshot() (raft.SnapshotView, error) {
	time.Sleep(slowCaptureTime)
	s.open.add(1)
	return s, nil
}

func (s *slowCapture) WriteTo(ctx context.Context, _ io.Writer) error {
	s.writing.add(1)
	defer s.writing.add(-1)
	return fixture.Sleep(ctx, slowCaptureTime)
}

func (s *slowCapture) Close() error {
	s.open.add(-1)
	return nil
}

func TestSlowCaptureGivesUpItsSlotAndWaitsForAnother(t *testing.T) {
	t.Parallel()
	const slow = 8
	for _, stopsEarly := range []bool{false, true} {
		var writing, open gauge
		o := options{
			configure: func(c *raft.HostConfig) { c.SnapshotEntries = 12 },
			open: func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
				if group <= slow {
					return &slowCapture{slowState{writing: &writing}, &open}, nil
				}
				return new(fixture.Counter), nil
			},
		}
		inBubble(t, 1, o, func(t *testing.T, f *fleet) {
			groups := f.foundAlone(slow + 1)
			hasSnapshot := func(group raft.GroupID) bool { return f.node("a", group).Status().SnapshotIndex > 0 }
			for _, group := range groups {
				for range 14 {
					f.node("a", group).ProposeAsync(nil, nil)
				}
				time.Sleep(time.Millisecond)
			}
			time.Sleep(3 * electionTimeout)
			require.True(t, hasSnapshot(groups[slow]))
			time.Sleep(slowCaptureTime)
			require.Equal(t, slow, open.peak())
			if !stopsEarly {
				f.eventually("all snapshots", func() bool { return !slices.ContainsFunc(groups, func(g raft.GroupID) bool { return !hasSnapshot(g) }) })
			}
			f.stop("a")
			require.Zero(t, open.now, "each view is closed")
			if !stopsEarly {
				require.Equal(t, 4, writing.peak())
			}
		})
	}
}

// steadyWriter is a state machine whose views write until they are cancelled.
type steadyWriter struct {
	slowState
	captureTime time.Duration
}

func (s *steadyWriter) CaptureSnapshot() (raft.SnapshotView, error) {
	time.Sleep(s.captureTime)
	return s, nil
}

func (*steadyWriter) WriteTo(ctx context.Context, w io.Writer) (err error) {
	for err == nil {
		if _, err = w.Write([]byte{0}); err == nil {
			err = fixture.Sleep(ctx, electionTimeout)
		}
	}
	return err
}

func (*steadyWriter) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }

func TestRestoreCancelsASnapshotThatWaitsForASlot(t *testing.T) {
	t.Parallel()
	o := options{open: func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
		if group == 1 {
			return &steadyWriter{captureTime: slowCaptureTime}, nil
		}
		return new(steadyWriter), nil
	}}
	inBubble(t, 1, o, func(t *testing.T, f *fleet) {
		for _, group := range f.foundAlone(5) {
			go func() { _, _ = f.node("a", group).TakeSnapshot(t.Context()) }()
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * slowCaptureTime)
		var backup bytes.Buffer
		require.NoError(t, raft.WriteBackup(&backup, raft.EntryID{Index: 1, Term: 1}, new(bytes.Buffer)))
		_, err := f.node("a", 1).Restore(fixture.TimeoutContext(t), &backup)
		require.NoError(t, err)
	})
}

// gatedFirstGroup makes each Apply of group 1 pass a gate.
func gatedFirstGroup(gate *vfs.Gate) func(raft.NodeID, raft.GroupID, *raft.Config, *recorder) (raft.StateMachine, error) {
	return func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		if group == 1 {
			r.before = func([]byte) { gate.Pass() }
		}
		return r, nil
	}
}

func TestForwardedCallsOfOneGroupLeaveRoomForTheOthers(t *testing.T) {
	t.Parallel()
	for name, flood := range map[string]struct{ calls, commands, bytes int }{
		"single commands": {1024, 1, 5},
		"lists":           {64, 16, 8 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var gate vfs.Gate
			o := options{
				configure: func(c *raft.HostConfig) {
					c.ForwardAll = true
					if c.ID == "a" { // the others refuse nothing themselves
						c.MemoryBytes = 4 << 20
					}
				},
				open:    gatedFirstGroup(&gate),
				connect: overPipes(testenv.NewPipeNetwork()),
			}
			inBubble(t, 3, o, func(t *testing.T, f *fleet) {
				f.found(2)
				f.makeLeader(1, "a")
				f.makeLeader(2, "a")
				time.Sleep(heartbeat)
				gate.Hold()
				defer gate.Release()
				var refused atomic.Int64
				for range flood.calls {
					for range flood.commands {
						f.node("b", 1).ProposeAsync(make([]byte, flood.bytes), func(_ raft.Result, err error) {
							if errors.Is(err, raft.ErrOverloaded) {
								refused.Add(1)
							}
						})
					}
					time.Sleep(2 * time.Millisecond) // the next ones have a call of their own
				}
				time.Sleep(heartbeat)
				require.Greater(t, refused.Load(), int64(900))
				_, err := f.node("b", 2).Propose(t.Context(), []byte("forwarded"))
				require.NoError(t, err)
			})
		})
	}
}

func TestIdleReplicasHaveNoGoroutines(t *testing.T) {
	testenv.FullOnly(t, "needs far more replicas than workers")
	const groups = 100
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		before := runtime.NumGoroutine()
		f.found(groups)
		time.Sleep(convergeTime)
		require.Less(t, runtime.NumGoroutine()-before, 3*groups/2, "only the idle workers of the hosts")
	})
}

// requirePromptCommit requires that a group commits a command within a heartbeat interval.
func (f *fleet) requirePromptCommit(group raft.GroupID) {
	f.t.Helper()
	began := time.Now()
	f.propose(group, "prompt")
	require.Less(f.t, time.Since(began), heartbeat)
}

func TestForwardedCallsOfABlockedGroupLeaveTheReceiveBudget(t *testing.T) {
	t.Parallel()
	var gate vfs.Gate
	o := options{
		configure: func(c *raft.HostConfig) { c.ForwardAll = true },
		open:      gatedFirstGroup(&gate),
		connect:   overPipes(testenv.NewPipeNetwork(), raft.WithReceiveBudget(2<<20)),
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(2)
		f.makeLeader(1, "a")
		f.makeLeader(2, "b")
		f.stop("c")
		time.Sleep(heartbeat)
		gate.Hold()
		defer gate.Release()
		for range 8 {
			f.node("b", 1).ProposeAsync(make([]byte, 512<<10), nil)
			synctest.Wait()
		}
		f.requirePromptCommit(2)
	})
}
