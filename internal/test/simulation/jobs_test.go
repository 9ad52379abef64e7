package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// A job is a client of one process, whose commands WhileLeading binds to a term in which that process led.
// It never notices the end of its term, and its session retries regardless. So the replica alone
// has to keep its commands out of later terms.

// firstJob is the number of the first client that is a job.
const firstJob = 1000

// job is what binds a client.
type job struct {
	host    *node
	process int
	term    proto.Term
	ctx     context.Context
}

// jobRecords is what a simulation knows about its jobs.
type jobRecords struct {
	begun int
	terms map[string]proto.Term // by the data of an entry, the only term that it may have
}

// PublishLeadership checks what callers learn.
func (e env) PublishLeadership(l replica.Leadership) {
	n := e.n
	n.checkShownLeader(l.Leader, l.Term)
	if l.IsSelf && n.isWitness {
		n.judge.Failf("callers see no witness lead", "%s shows itself in term %d", n.id, l.Term)
	}
	if j := n.leaderJob; j != nil && j.process == n.process && (!l.IsSelf || l.Term != j.term) && j.ctx.Err() == nil {
		n.judge.Failf("a job ends with its term", "that of %s in term %d goes on under %+v", n.id, j.term, l)
	}
}

// leadJobs starts a job in each term that a new process leads, while the faults last.
func (n *node) leadJobs() {
	left := n.settings.faultPhase - n.world.Now()
	if n.faultsOver || left <= 0 || n.settings.clients == 0 {
		return
	}
	start := func(ctx context.Context) {
		n.jobRecords.begun++
		number := firstJob + n.jobRecords.begun
		c := &client{simulation: n.simulation, number: number, random: n.world.Random(fmt.Sprint(n.name, "job ", number))}
		c.job = &job{host: n, process: n.process, term: n.driver.Term(), ctx: ctx}
		n.leaderJob = c.job
		n.world.After(0, c.work)
	}
	n.call(left, func(ctx context.Context, r *replica.Replica) {
		if err := r.WhileLeading(ctx, start); !errors.Is(err, errTimeout) && !errors.Is(err, proto.ErrStopped) {
			n.judge.Failf("documented errors", "WhileLeading on %s returns %v", n.id, err)
		}
	})
}

// work proposes at intervals, until the faults or the process end.
func (c *client) work() {
	if c.faultsOver || c.job.host.process != c.job.process {
		return
	}
	c.world.After(time.Duration(c.random.ExpFloat64()*float64(10*c.settings.thinkTime)), c.work)
	switch n := c.pickNode(); {
	case n == nil:
	case c.random.IntN(2) == 0:
		c.submit(n, c.oracle.Begin(c.number, n.number, c.world.Now(), c.command()), c.timeout(), func() {})
	case c.session == nil:
		c.openSession(n)
	case c.active < 4:
		c.proposeInSession(n, func() {})
	}
}

// running returns the host while the job's process serves a disk, or nil.
func (j *job) running() *node {
	if j.host.process != j.process || j.host.driver == nil {
		return nil
	}
	return j.host
}

// proposeAndWait makes a call that proposes an entry with these data. That of a job is bound to its term.
func (c *client) proposeAndWait(n *node, data []byte, timeout time.Duration, call proposal, done func(proto.Result, error)) {
	if c.job == nil {
		n.proposeAndWait(context.Background(), timeout, call, done)
		return
	}
	if c.jobRecords.terms == nil {
		c.jobRecords.terms = map[string]proto.Term{}
	}
	_, isRetry := c.jobRecords.terms[string(data)]
	c.jobRecords.terms[string(data)] = c.job.term
	n.proposeAndWait(context.WithoutCancel(c.job.ctx), timeout, call, func(result proto.Result, err error) {
		var elsewhere *proto.NotLeaderError
		switch {
		case errors.As(err, &elsewhere) && elsewhere.Leader != "":
			c.judge.Failf("a job's command is not forwarded", "%q of term %d is referred to %s", data, c.job.term, elsewhere.Leader)
		case err == nil:
			c.world.Count("commands of jobs done")
		case !errors.Is(err, proto.ErrNotLeader) || !errors.Is(err, proto.ErrNotAccepted):
		case n == c.leader():
			c.world.Count("commands of jobs refused by a node that leads again")
		case isRetry:
			c.world.Count("retries of jobs refused")
		default:
			c.world.Count("commands of jobs refused")
		}
		done(result, err)
	})
}

// checkBoundTerms requires that no log gets a job's command in another term than the job's, committed or not.
func (n *node) checkBoundTerms(entries proto.Entries) {
	for entry := range entries.All() {
		if term, isBound := n.jobRecords.terms[string(entry.Data)]; isBound && entry.Term != term {
			n.judge.Failf("a job's command enters the log in its term or never",
				"%s has %q of term %d at %d, in term %d", n.id, entry.Data, term, entry.Index, entry.Term)
		}
	}
}
