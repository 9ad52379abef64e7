package host_test

import (
	"context"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/host"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim/stepped"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// What a raft.Host adds to package host, without goroutines. It decides nothing.

// machine is a disk, and the [host.Env] of the host on it.
type machine struct {
	world      *world
	id         proto.NodeID
	disk       *vfs.Memory
	isIsolated bool
	lives      int    // how many new replicas it has started
	draws      uint64 // of random numbers since the last of them
	record     record

	isMute, isDeaf, isCut bool // its messages are lost, those to it, or those between it and the next machine
	frozenUntil, pulseAt  time.Duration
	boots                 uint64

	host     *host.Host
	opening  *host.Tenant // that waits for its start
	run      *run         // nil unless the replica serves
	hasSaves bool
}

func newMachine(w *world, number int) *machine {
	return &machine{world: w, id: proto.NodeID('a' + rune(number)), disk: vfs.NewMemory()}
}

func (m *machine) Now() time.Duration                  { return m.world.now }
func (m *machine) Start(t *host.Tenant)                { m.opening = t }
func (m *machine) WakeWriter()                         { m.hasSaves = true }
func (m *machine) UpdatePeers(map[proto.NodeID]string) {}

func (m *machine) Fail(err error) {
	if !m.disk.Crashed() {
		m.world.judge.failf("host %s fails: %v", m.id, err)
	}
}

// boot starts a host on the disk.
func (m *machine) boot() {
	salt := uint64(m.lives)
	m.boots, m.pulseAt, m.frozenUntil = m.boots+1, 0, 0
	h, err := host.Open(host.Settings{
		ID: m.id, Cluster: cluster, FS: m.disk, Dir: "host", ElectionTimeout: electionTimeout,
		HeartbeatInterval: electionTimeout / 3, DiskStallLimit: electionTimeout, Random: hash(uint64(m.id[0]), m.boots),
		Log:         wal.Options{SegmentBytes: 32 << 10, Inline: true, Random: func() uint64 { salt++; return hash(salt) }},
		MemoryBytes: 1 << 20, LogBytes: 1 << 20, MaxGroups: 2, SnapshotRate: 1 << 30,
	}, m)
	if err != nil {
		m.world.judge.failf("host %s does not start: %v", m.id, err)
	}
	m.host, m.opening, m.run, m.hasSaves = h, h.Tenant(group), nil, false
	m.world.judge.checkBoot(m)
}

// crash ends the process, and starts another on what the disk has kept.
func (m *machine) crash(mode vfs.CrashMode) {
	m.disk = m.disk.CrashClone(mode, 0)
	m.boot()
}

func (m *machine) wipe() {
	m.world.judge.recordWipe(m)
	m.disk = vfs.NewMemory()
	m.boot()
}

func (m *machine) create(peers map[proto.NodeID]string) {
	_, _ = m.host.Create(group, peers) // a refusal changes nothing
}

// stop stops the replica, if it runs.
func (m *machine) stop() {
	if m.run != nil {
		m.run.replica.Stop(nil)
		m.endRun(nil)
	}
}

// delete stops the replica and deletes it. It fails only if the disk has crashed.
func (m *machine) delete() {
	m.stop()
	m.record.isDeleting = m.host.Tenant(group) != nil
	switch err := m.host.Delete(group); {
	case err == nil:
		m.world.judge.recordDeletion(m)
	case !m.disk.Crashed():
		m.world.judge.failf("%v", err)
	}
}

// startReplica calls the methods of the opening tenant in the order of a raft.Host.
func (m *machine) startReplica() {
	t, isNew := m.opening, m.opening.IsNew()
	m.opening = nil
	if isNew {
		m.lives, m.draws = m.lives+1, 0
	}
	config := raft.Config{
		ID: m.id, Address: addressOf(m.id), Cluster: cluster, Join: true, Peers: t.Peers(),
		HeartbeatInterval: electionTimeout / 3, ElectionTimeout: electionTimeout, TrailingEntries: 1, LeaseReads: m.world.scope.leases,
	}
	if m.world.scope.admits {
		config.Admit = func(context.Context, raft.JoinRequest) error { return nil }
	}
	settings := stepped.Convert[raft.Config, raft.StateMachine](config, stateless{})
	t.Configure(&settings.Replica)
	r := &run{machine: m, tenant: t, appends: map[proto.NodeID]*proto.AppendEntries{}}
	r.replica = replica.New(settings.Replica, settings.Machine, r)
	storage, returning, err := t.OpenStorage()
	if err == nil {
		err = r.replica.Start(context.Background(), storage, returning)
	}
	switch {
	case m.disk.Crashed():
		m.record.isBeginning = isNew
		return
	case err != nil:
		m.world.judge.failf("the replica of %s does not start: %v", m.id, err)
	}
	m.run = r
	m.world.judge.checkStart(m, isNew)
	t.Listen(r.replica)
	r.replica.Serve()
}

func (m *machine) endRun(err error) {
	r := m.run
	r.tenant.AwaitSave()
	r.doJobs()
	r.replica.Release()
	r.tenant.End(err)
	if m.world.scope.sleeps { // other groups would keep the links alive
		r.tenant.SetMembers(proto.SortedKeys(m.world.scope.founders), "", proto.Configuration{})
	}
	m.run = nil
}

func (m *machine) driver() (driver.Probe, bool) {
	if m.run == nil {
		return driver.Probe{}, false
	}
	return m.run.replica.Probe().Driver(), true
}

// work turns the replica, and does its writes and jobs, until it waits.
func (m *machine) work() {
	if m.isFrozen() {
		return
	}
	if m.world.scope.sleeps && m.pulseAt <= m.Now() {
		m.pulseAt = m.host.Pulse()
	}
	for r := m.run; r != nil && (r.isAwake || r.alarm <= m.Now()); {
		var err error
		r.isAwake = false
		if r.alarm, err = r.replica.Turn(); err != nil {
			m.world.judge.checkFailure(m, err)
			m.endRun(err)
			return
		}
		for m.hasSaves {
			m.hasSaves = m.host.Write()
		}
		r.doJobs()
		m.world.judge.checkReplica(m)
	}
}

func (m *machine) receive(request proto.PeerRequest, respond proto.Responder) {
	wasOpening := m.opening != nil
	if forwarded, ok := request.(*proto.ForwardRequest); ok && !isPulse(request) {
		m.serve(forwarded, respond)
	} else {
		m.host.Receive(request, respond)
	}
	if m.opening != nil && !wasOpening {
		m.world.judge.checkOpening(m, request)
	}
}

// serve is HandleForward of a host and its node.
func (m *machine) serve(request *proto.ForwardRequest, respond proto.Responder) {
	t, err := m.host.BeginForwarded(request)
	if err != nil {
		respond(nil, err)
		return
	}
	defer t.EndForwarded(request)
	r := m.run.replica
	r.Receive(request, func(answer proto.PeerResponse, err error) {
		if err != nil {
			respond(nil, err)
		} else if p := procedure.ForRequest(request, answer.(*proto.ForwardResponse)); p == nil {
			respond(answer, nil)
		} else {
			r.Begin(context.Background(), p, func(result proto.Result, err error) { respond(proto.NewForwardResponse(result, err), nil) })
		}
	})
}

// begin makes a call of the application, whose result does not matter.
func (m *machine) begin(p procedure.Procedure) {
	m.run.replica.Begin(context.Background(), p, func(proto.Result, error) {})
}

// run is the [replica.Env] of one run of a replica.
type run struct {
	replica.RepairEnv // nil, because nothing is damaged
	replica.CallerEnv // nil, because no call blocks
	machine           *machine
	tenant            *host.Tenant
	replica           *replica.Replica

	isAwake bool
	alarm   time.Duration
	jobs    []func()
	appends map[proto.NodeID]*proto.AppendEntries // under way, and not given up
	calls   int                                   // that its procedures have made
}

func (r *run) doJobs() {
	for len(r.jobs) > 0 {
		job := r.jobs[0]
		r.jobs = r.jobs[1:]
		job()
	}
}

func (r *run) Now() time.Duration { return r.machine.Now() }
func (r *run) Wake()              { r.isAwake = true }

// Random depends on nothing but the replica, so that different paths can lead to equal worlds.
func (r *run) Random() uint64 {
	m := r.machine
	m.draws++
	return hash(uint64(m.id[0]), uint64(m.lives), m.draws) | 1
}

func (r *run) Send(request core.Request) {
	entries, isAppend := request.Message.(*proto.AppendEntries)
	if isAppend {
		r.appends[request.To] = entries
	}
	r.machine.world.send(r.machine, request.Message, 0, request.Timeout, func(response proto.PeerResponse, err error) {
		switch {
		case r.machine.run != r:
		case !isAppend:
			r.replica.Answered(request, response, err)
		case r.appends[request.To] != entries:
		case err != nil:
			r.replica.AppendLost(request.To, entries.Term, err)
		default:
			r.replica.AppendAnswered(request.To, entries.Term, response.(*proto.AppendResponse))
		}
	})
}

// Call numbers the first calls, because a founder must ask each of the others twice.
func (r *run) Call(_ context.Context, a procedure.AskPeer, done func(*proto.ForwardResponse, error)) {
	w := r.machine.world
	r.calls = min(r.calls+1, 2*(len(w.machines)-1))
	w.send(r.machine, a.Request, r.calls, a.Timeout, func(answer proto.PeerResponse, err error) {
		if response, _ := answer.(*proto.ForwardResponse); r.machine.run == r {
			done(response, err)
		}
	})
}

func (r *run) Log(line core.LogLine, _ error) {
	if w := r.machine.world; w.trace != nil {
		w.trace("    %s: %s: %s", r.machine.id, line.Action, line.Fact)
	}
	if line.Action == "bootstrap cluster" {
		r.machine.world.judge.checkFounder(r.machine)
	}
}

func (r *run) Save(batch proto.SaveBatch)  { r.tenant.BeginSave(batch, r.replica.Saved) }
func (r *run) Apply(task driver.ApplyTask) { r.jobs = append(r.jobs, func() { r.replica.Apply(task) }) }
func (r *run) Run(j replica.Job)           { r.jobs = append(r.jobs, func() { r.replica.Post(j.Do()) }) }

func (r *run) CloseStream(peer proto.NodeID)               { delete(r.appends, peer) }
func (r *run) UpdatePeers(map[proto.NodeID]string)         {}
func (r *run) NamePeers(map[proto.NodeID]proto.Candidates) {}
func (r *run) CloseStreams()                               { clear(r.appends) }
func (r *run) CallBack(done replica.Caller, result proto.Result, err error) {
	done.Complete(result, err)
}

func (r *run) BeginDisk()                                   {}
func (r *run) WatchLeader(proto.Term, proto.NodeID, uint64) {}
func (r *run) Warn(string, error)                           {}
func (r *run) PublishLeadership(replica.Leadership)         {}

// stateless is the state machine. The judge reads the logs instead.
type stateless struct{}

func (stateless) Apply([]byte) ([]byte, error) { return nil, nil }
func (stateless) Snapshot() ([]byte, error)    { return []byte("state"), nil }
func (stateless) Restore([]byte) error         { return nil }

func addressOf(id proto.NodeID) string { return "address of " + string(id) }
