package workpool

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

type workFunc func() bool

func (f workFunc) Run() bool { return f() }

// withPool fails if a worker outlives Close, because the bubble then cannot end.
func withPool(t *testing.T, test func(*testing.T, *Pool)) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pool)
		defer p.Close()
		test(t, p)
	})
}

func (p *Pool) add(run func()) *Task {
	t := &Task{Pool: p}
	t.Start(workFunc(func() bool { run(); return true }))
	return t
}

func TestBlockedTasksHoldUpNoOther(t *testing.T) {
	withPool(t, func(t *testing.T, p *Pool) {
		const tasks = 10 * maxIdle
		var begun atomic.Int64
		release := make(chan struct{})
		for i := range tasks {
			p.add(func() { begun.Add(1); <-release }).Wake(Urgency(i % 3))
		}
		synctest.Wait()
		blocked := begun.Load()
		close(release)
		require.EqualValues(t, tasks, blocked)
		synctest.Wait()
		require.Len(t, p.idle, maxIdle)
	})
}

func TestBacklogLetsOtherGoroutinesRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	withPool(t, func(t *testing.T, p *Pool) {
		const runs = 20 * maxShift
		var done, doneBefore atomic.Int64
		var task *Task
		task = p.add(func() {
			if done.Load() == 0 {
				go func() { doneBefore.Store(done.Load()) }()
			}
			if done.Add(1) < runs {
				task.Wake(InTurn)
			}
		})
		task.Wake(InTurn)
		synctest.Wait()
		require.EqualValues(t, runs, done.Load())
		require.Less(t, doneBefore.Load(), int64(runs))
	})
}

func TestSlowTasksEndAShiftEarly(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var p Pool
	defer p.Close()
	var done atomic.Int64
	doneBefore := make(chan int64, 1)
	var task *Task
	task = p.add(func() {
		if done.Load() == 0 {
			go func() { doneBefore <- done.Load() }()
		}
		for began := time.Now(); time.Since(began) < maxShiftTime; {
		}
		if done.Add(1) < 4 {
			task.Wake(InTurn)
		}
	})
	task.Wake(InTurn)
	before := <-doneBefore
	for done.Load() < 4 {
		runtime.Gosched()
	}
	require.Less(t, before, int64(4))
}

func TestNoWakeIsLost(t *testing.T) {
	withPool(t, func(t *testing.T, p *Pool) {
		const tasks, wakes = 8, 2000
		var wakers sync.WaitGroup
		var runs atomic.Int64
		for range tasks {
			ran := make(chan struct{}, 1)
			task := p.add(func() { runs.Add(1); ran <- struct{}{} })
			wakers.Go(func() {
				for i := range wakes {
					task.Wake(Urgency(i % 3))
					<-ran
				}
			})
		}
		wakers.Wait()
		require.EqualValues(t, tasks*wakes, runs.Load())
	})
}

func TestLaterTasksWaitForTheOthersButNotForEver(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	withPool(t, func(t *testing.T, p *Pool) {
		const busy, runs = 8, 2*maxPassed + maxPassed/2
		var done atomic.Int64
		var doneBefore [4]atomic.Int64 // added up over the runs of each later task
		var tasks, later []*Task
		for i := range doneBefore {
			later = append(later, p.add(func() { doneBefore[i].Add(done.Load()) }))
		}
		for i := range busy {
			tasks = append(tasks, p.add(func() {
				if done.Add(1) == 1 {
					for _, task := range slices.Concat(later, later) {
						task.Wake(Later)
					}
					later[3].Wake(Next)
				}
				if done.Load() <= runs-busy {
					tasks[i].Wake(InTurn)
				}
			}))
		}
		p.add(func() {
			for _, task := range tasks {
				task.Wake(InTurn)
			}
		}).Wake(Later)
		synctest.Wait()
		for i, want := range []int{maxPassed, 2 * maxPassed, runs, 1} {
			require.InDelta(t, want, doneBefore[i].Load(), 2*busy, "task %d", i)
		}
	})
}
