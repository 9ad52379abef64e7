package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet"
)

var killFor = flag.Duration("kill-for", 0, "how long TestFleetOutlastsKillsAndWipes goes on, at least; it has each fault once anyway")

const (
	killDeadAfter          = 3 * time.Second
	killClients            = 6
	fewestHosts, mostHosts = 4, 6
	accounts, busyAccounts = 256, 8 // all shards get requests, and some get several at once
)

// killRun has one fault at a time, and a kill or a freeze during the moves that follow it.
type killRun struct {
	*bed
	hosts   []*process             // of the fleet, without the dead and the retired
	sites   atomic.Pointer[[]site] // theirs, for the clients
	history history
	faults  map[string]int

	retries, repeats atomic.Int64
}

func TestFleetOutlastsKillsAndWipes(t *testing.T) {
	fullOnly(t)
	r := &killRun{bed: newBed(t, killDeadAfter), faults: map[string]int{}}
	r.setHosts(r.startFleet())
	r.settle()
	r.underLoad(r.causeFaults)
	require.False(t, t.Failed())
	t.Logf("%s: the faults were %v", time.Now().Format(time.TimeOnly), r.faults)
	t.Logf("%d requests, %d further attempts, %d repeats after an answer", len(r.history.exchanges), r.retries.Load(), r.repeats.Load())

	for account := range accounts {
		r.request(posting{account: fmt.Sprint("account", account)})
	}
	require.NoError(t, r.history.checkLinearizable())
	eventually(t, "all events", func() error {
		journal, err := os.ReadFile(r.path("journal"))
		require.NoError(t, err)
		return r.history.checkJournal(string(journal))
	})
	eventually(t, "three replicas of each shard", r.checkReplicas)
	for _, p := range r.hosts {
		p.stop()
	}
}

func (r *killRun) setHosts(hosts []*process) {
	r.hosts = hosts
	r.sites.Store(new(sitesOf(hosts)))
}

func (r *killRun) anyHost() *process { return r.hosts[rand.IntN(len(r.hosts))] }

// The clients.

func (r *killRun) underLoad(faults func()) {
	var clients sync.WaitGroup
	var hasEnded atomic.Bool
	defer clients.Wait()
	defer hasEnded.Store(true)
	for range killClients {
		clients.Go(func() {
			for ; !hasEnded.Load() && !r.t.Failed(); time.Sleep(rand.N(2 * retryPause)) { // leaves processor time to the moves
				p := posting{account: fmt.Sprint("account", rand.IntN([]int{accounts, busyAccounts}[rand.IntN(2)]))}
				if rand.IntN(3) > 0 {
					p.id, p.amount = uuid.NewV7(), (1+rand.Int64N(1000))*int64(1-2*rand.IntN(2))
				}
				r.request(p)
				if rand.IntN(4) == 0 {
					r.repeat(r.history.any())
				}
			}
		})
	}
	faults()
}

func (r *killRun) request(p posting) {
	e := exchange{posting: p, began: time.Now()}
	e.answer = r.insist(p)
	e.ended = time.Now()
	r.history.record(e)
}

func (r *killRun) repeat(e exchange) {
	if e.amount != 0 {
		r.repeats.Add(1)
		assert.Equal(r.t, e.answer, r.insist(e.posting), "the repeat of %v", e.posting)
	}
}

// insist asks any hosts until one gives a final answer. It gives up some attempts while they run, so the next one races with them.
func (r *killRun) insist(p posting) (a answer) {
	for deadline := time.Now().Add(waitLimit); !r.t.Failed(); r.retries.Add(1) {
		sites := *r.sites.Load()
		s := sites[rand.IntN(len(sites))]
		ctx, cancel := context.WithTimeout(context.Background(), rand.N([]time.Duration{10 * time.Millisecond, time.Second, 8 * time.Second}[rand.IntN(3)]))
		var err error
		if p.amount == 0 {
			a, err = s.send(ctx, http.MethodGet, "/accounts/"+p.account, "")
		} else {
			a, err = s.post(ctx, p)
		}
		cancel()
		switch {
		case err == nil && (a.status == http.StatusOK || a.status == http.StatusConflict):
			return a
		case err == nil && a.status < http.StatusServiceUnavailable, time.Now().After(deadline):
			r.t.Errorf("%s answers %v with %v, %v", s.id, p, a, err)
		}
		time.Sleep(rand.N(retryPause))
	}
	return a
}

// The faults.

// causeFaults ends with a death that no operator attends to.
func (r *killRun) causeFaults() {
	end := time.Now().Add(*killFor)
	faults := map[string]func(){
		"kill": r.kill, "kill several": r.killSeveral, "freeze": r.freeze, "wipe": r.wipe, "add": r.add,
		"retire": func() { r.retire(r.leave()).stop() },
		"death":  func() { r.retire(r.die()) },
	}
	cause := func(name string) {
		r.t.Logf("%s: %s, with %d hosts", time.Now().Format(time.TimeOnly), name, len(r.hosts))
		r.faults[name]++
		faults[name]()
		r.settle()
	}
	cause("add")
	cause("add")
	for round := 0; round == 0 || time.Now().Before(end); round++ {
		names := slices.Collect(maps.Keys(faults))
		rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		for _, name := range names {
			if round > 0 && time.Now().After(end) {
				break
			}
			if name != "add" || len(r.hosts) < mostHosts {
				cause(name)
			}
			if len(r.hosts) == fewestHosts {
				cause("add")
			}
		}
	}
	r.t.Logf("%s: the last death", time.Now().Format(time.TimeOnly))
	r.faults["death"]++
	r.die()
}

// settle waits until the fleet has all its hosts, and can spare the disk of any.
func (r *killRun) settle() {
	r.anyHost().await(r.t, "the fleet to settle", func(s fleet.Status) bool {
		return s.Settled && len(slices.DeleteFunc(s.Hosts, func(h admin.FleetHost) bool { return h.State != "up" })) == len(r.hosts)
	})
}

func (r *killRun) restart(hosts ...*process) {
	for _, p := range hosts {
		p.kill()
	}
	time.Sleep(rand.N(time.Second))
	for _, p := range hosts {
		p.start()
	}
}

func (r *killRun) kill() { r.restart(r.anyHost()) }

// killSeveral kills up to all hosts.
func (r *killRun) killSeveral() {
	rand.Shuffle(len(r.hosts), func(i, j int) { r.hosts[i], r.hosts[j] = r.hosts[j], r.hosts[i] })
	r.restart(r.hosts[:2+rand.IntN(len(r.hosts)-1)]...)
}

// freeze may last so long that the host counts as dead, and returns while it is being replaced.
func (r *killRun) freeze() {
	p := r.anyHost()
	p.signal(syscall.SIGSTOP)
	time.Sleep(rand.N(2 * killDeadAfter))
	p.signal(syscall.SIGCONT)
}

// disturb costs no disk, so it may meet the moves after any other fault.
func (r *killRun) disturb() {
	time.Sleep(rand.N(2 * time.Second))
	if rand.IntN(3) == 0 {
		r.faults["freeze"]++
		r.freeze()
	} else {
		r.faults["kill"]++
		r.kill()
	}
}

func (r *killRun) wipe() {
	p := r.anyHost()
	p.kill()
	require.NoError(r.t, os.RemoveAll(p.file(".raft")))
	p.start()
	r.disturb()
}

func (r *killRun) add() {
	p := r.newProcess(sitesOf(r.hosts))
	p.start()
	r.setHosts(append(r.hosts, p))
	r.disturb()
}

// leave takes a host from the clients and from further faults.
func (r *killRun) leave() *process {
	p := r.anyHost()
	r.setHosts(slices.DeleteFunc(r.hosts, func(other *process) bool { return other == p }))
	return p
}

func (r *killRun) retire(p *process) *process {
	ask := func(timeout time.Duration) error {
		return r.anyHost().admin(r.t.Context(), http.MethodPost, fmt.Sprintf("/fleet/retire?host=%s&timeout=%v", p.id, timeout), new(any))
	}
	_ = ask(200 * time.Millisecond) // which begins the moves
	r.disturb()
	eventually(r.t, "the retirement of "+string(p.id), func() error { return ask(10 * time.Second) })
	return p
}

// die ends a host for good, and waits until the fleet has replaced it.
func (r *killRun) die() *process {
	p := r.leave()
	p.kill()
	time.Sleep(killDeadAfter)
	r.disturb()
	r.anyHost().await(r.t, "the replacement of "+string(p.id), func(s fleet.Status) bool {
		isReplaced := func(h admin.FleetHost) bool { return h.ID == p.id && h.State == "dead" && h.Replicas == 0 }
		return slices.ContainsFunc(s.Hosts, isReplaced) && s.Tables[0].Healthy == s.Tables[0].Shards
	})
	return p
}

// checkReplicas asks the hosts, and not the planner.
func (r *killRun) checkReplicas() error {
	holders, replicas := map[raft.GroupID][]raft.NodeID{}, []raft.GroupStatus{}
	for _, p := range r.hosts {
		var overview raft.HostOverview
		if err := p.admin(r.t.Context(), http.MethodGet, "/groups", &overview); err != nil {
			return err
		}
		for _, g := range overview.Groups {
			if g.Group != admin.FleetCatalog {
				holders[g.Group], replicas = append(holders[g.Group], p.id), append(replicas, g)
			}
		}
	}
	for _, g := range replicas {
		hasHolders := slices.Equal(slices.Sorted(slices.Values(g.Voters)), slices.Sorted(slices.Values(holders[g.Group])))
		if g.State != raft.GroupHealthy || len(g.Voters) != 3 || len(g.Learners) > 0 || !hasHolders {
			return fmt.Errorf("group %d is on %v, and one replica is %+v", g.Group, holders[g.Group], g)
		}
	}
	if len(holders) != 64 {
		return fmt.Errorf("there are %d shards", len(holders))
	}
	return nil
}
