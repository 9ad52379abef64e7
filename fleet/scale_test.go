//go:build unix

package fleet

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (c *onTCP) moves() (count uint64) {
	for _, f := range c.hosts {
		count += f.moves.Load()
	}
	return count
}

// awaitSleep waits until all replicas sleep.
func (c *onTCP) awaitSleep() {
	c.await(func(Status) bool {
		return !slices.ContainsFunc(c.hosts, func(f *Fleet) bool { s := f.host.Status(); return s.Asleep < s.Groups })
	})
}

func processorTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkLife times each job of a fleet once, with six hosts in one process. Run it with -benchtime=1x.
func BenchmarkLife(b *testing.B) {
	for _, shards := range []int{1000, 10_000} {
		b.Run(fmt.Sprint("shards=", shards), func(b *testing.B) {
			c, ctx := newOnTCP(b, "a", 6), b.Context()
			raftctl, set := buildRaftctl(b), filepath.Join(b.TempDir(), "set")
			c.settle()
			report := func(value float64, unit string) {
				b.ReportMetric(value, unit)
				if testing.Verbose() {
					fmt.Printf("%.2f %s\n", value, unit)
				}
			}
			timed := func(job string, less time.Duration, do func()) {
				began := time.Now()
				do()
				report((time.Since(began) - less).Seconds(), job+"-s")
			}

			timed("create", 0, func() { require.NoError(b, c.hosts[0].CreateTable(ctx, "t", shards)) })
			keys := make([]string, 3*shards)
			for i := range keys {
				keys[i] = strconv.Itoa(i)
			}
			timed("fill", 0, func() {
				require.NoError(b, each(keys, 16, func(key string) error {
					_, err := c.hosts[rand.N(6)].Execute(ctx, add(key, 1))
					return err
				}))
			})
			c.settle()

			time.Sleep(70 * time.Second) // each group compares its states once, a minute after its start
			c.awaitSleep()
			used := processorTime()
			time.Sleep(20 * time.Second)
			report(100*(processorTime()-used).Seconds()/20/6, "idle-%core/host")

			timed("backup", 0, func() { c.run(raftctl, 0, "backup", set) })

			before := c.moves()
			timed("seventh", 0, func() {
				c.add()
				c.settle()
			})
			time.Sleep(5 * time.Second)
			require.True(b, c.hosts[0].Status(ctx).Settled)
			report(float64(c.moves()-before)/float64(3*shards/7), "moves/fewest")
			timed("retire", 0, func() { require.NoError(b, c.hosts[0].Retire(ctx, c.id(6))) })
			require.NoError(b, c.hosts[6].Stop(ctx))
			c.settle()

			var callers sync.WaitGroup
			var isOver atomic.Bool
			for i := range 4 {
				callers.Go(func() {
					for ; !isOver.Load(); time.Sleep(10 * time.Millisecond) {
						ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
						if _, err := c.hosts[i].Execute(ctx, add(keys[rand.N(len(keys))], 1)); err != nil {
							b.Error(err)
						}
						cancel()
					}
				})
			}
			timed("replace", deadAfterOnTCP, func() {
				c.hosts[5].store().Fail(errCrash)
				c.await(func(s Status) bool { return hostIn(s, c.id(5)).State == "dead" && s.Tables[0].Healthy == shards })
			})
			isOver.Store(true)
			callers.Wait()
			timed("drop", 0, func() { require.NoError(b, c.hosts[0].DropTable(ctx, "t")) })
			for _, f := range c.hosts {
				_ = f.Stop(ctx) // one has crashed
			}

			c = newOnTCP(b, "b", 6)
			c.settle()
			timed("restore", 0, func() { c.run(raftctl, 0, "restore", set) })
		})
	}
}
