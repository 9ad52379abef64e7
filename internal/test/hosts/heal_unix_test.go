//go:build unix

package hosts_test

import (
	"flag"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

var healing = flag.Duration("healing", 0, "how long TestKilledFrozenAndWipedHostsHeal runs; in the full run each fault happens once")

var healedGroups = map[bool]int{false: 1000, true: 48}[testenv.Race]

// TestKilledFrozenAndWipedHostsHeal has most groups asleep, and clients that move on to others. Nothing helps the hosts
// after the founding. One is wiped as soon as all say that they are ready, so a wrong answer costs a group its majority.
func TestKilledFrozenAndWipedHostsHeal(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", "healing")
	k := newKillRun(t, healedGroups)
	k.start(0, 1, 2)
	k.awaitHealth()
	k.isUnaided = true
	began := time.Now()
	stopLoad := k.startLoad(func(client int) (host, group int) {
		first := busyGroups * int(time.Since(began)/(2*heartbeat))
		return client % 3, (first + rand.IntN(busyGroups)) % healedGroups // a frozen host holds up only its own clients
	})
	faults := []func(victims []int){k.restart, k.freeze, k.wipe}
	var counts [3]int
	asleep := 0
	for round := 0; round < len(faults) || time.Since(began) < *healing; round++ {
		kind := round
		if round >= len(faults) {
			kind = rand.IntN(len(faults))
		}
		asleep += k.health(0).Asleep
		faults[kind](rand.Perm(3)[:[]int{1, 1, 1, 1, 2, 3}[rand.IntN(6)]])
		counts[kind]++
	}
	stopLoad()
	k.awaitHealth()
	k.useAllReplicas()
	k.kill(0, 1, 2)
	k.check()
	t.Logf("%d groups, %d asleep on average: %d kills, %d freezes and %d wipes; %d writes and %d reads are done",
		healedGroups, asleep/(counts[0]+counts[1]+counts[2]), counts[0], counts[1], counts[2], k.writes.Load(), k.reads.Load())
}

// restart kills processes for up to four of their election timeouts. It awaits no writes meanwhile, because another may be empty.
func (k *killRun) restart(victims []int) {
	k.awaitWrites(300 + rand.IntN(1500))
	k.kill(victims...)
	<-time.After(rand.N(8 * electionTimeout))
	k.start(victims...)
}

// freeze stops processes for as long.
func (k *killRun) freeze(victims []int) {
	k.awaitWrites(300 + rand.IntN(1500))
	signal := func(s syscall.Signal) {
		for _, host := range victims {
			require.NoError(k.t, k.processes[host].Load().command.Process.Signal(s))
		}
	}
	signal(syscall.SIGSTOP)
	<-time.After(rand.N(8 * electionTimeout))
	signal(syscall.SIGCONT)
}

// wipe kills hosts, and starts the first without its directory. The next fault may come before it has healed.
func (k *killRun) wipe(victims []int) {
	k.await("is ready", func(h Health) bool { return h.Unready == "" })
	k.kill(victims...)
	require.NoError(k.t, os.RemoveAll(k.dirOf(victims[0])))
	k.start(victims...)
}

func (k *killRun) awaitHealth() {
	k.await("is ready, votes in all groups, and sleeps", func(h Health) bool {
		return h.Unready == "" && h.Voting == healedGroups && h.Asleep == healedGroups
	})
}

func (k *killRun) await(what string, holds func(Health) bool) {
	end := time.Now().Add(killTimeout)
	for host := range abc {
		for h := k.health(host); !holds(h); h = k.health(host) {
			require.True(k.t, time.Now().Before(end), "timed out waiting until %s %s: %+v", abc[host], what, h)
			time.Sleep(2 * heartbeat)
		}
	}
}

func (k *killRun) health(host int) (h Health) {
	require.NoError(k.t, k.processes[host].Load().Call("Service.Health", 0, &h))
	return h
}
