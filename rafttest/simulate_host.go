package rafttest

import (
	"errors"
	"os"
	"slices"
	"time"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/sim/stepped"
	"github.com/raft/raft/internal/store/vfs"
)

// host is a simulated computer.
type host struct {
	*run
	number  int
	clock   *sim.Clock
	disk    *vfs.Memory // of the node
	dir     string      // of the user's machine
	process *process    // nil while it is down
	joins   bool        // it has lost its data
	lost    bool        // and stays down until its member is removed

	isPartial bool // its last restore was interrupted

	frozen, hung        bool
	slowDisk, slowApply float64
	inWrite             func() // a fault that waits for the next write
}

func (h *host) newDisk() {
	_ = os.RemoveAll(h.dir) // only to save space: the test removes what is left
	dir, err := os.MkdirTemp(h.root, "")
	must("", err)
	h.disk, h.dir, h.isPartial = vfs.NewMemory(), dir, false
}

func (h *host) start() {
	if h.process != nil || h.lost {
		return
	}
	r, err := openReplica(h.open, h.dir, h.isPartial, h.number, h.ledger)
	must("", err)
	r.applied = func(commands []raft.Command, results []raft.ApplyResult) { h.record(r, commands, results) }
	r.interrupts = h.interrupts
	config := configOf(h.number, len(h.hosts), h.joins)
	config.SnapshotEntries, config.TrailingEntries = 5+h.random.IntN(60), 1+h.random.IntN(10)
	config.SegmentBytes, config.CompareInterval = 16<<10, -1
	p := &process{host: h, replica: r}
	h.process = p
	h.disk.Inject(nil)
	p.node, err = stepped.Start(stepped.Convert[raft.Config, raft.StateMachine](config, r.forNode()), p)
	must(r.name+" does not start: ", err)
	p.alarm = h.world.After(0, p.Wake)
}

// interrupts ends some restores early, while there are faults.
func (h *host) interrupts(size int) (length int, ok bool) {
	if h.isPartial = h.world.Now() < faultyTime && h.random.IntN(3) == 0; !h.isPartial {
		return 0, false
	}
	h.world.Count("restores interrupted")
	return h.random.IntN(size + 1), true
}

// crash ends the process. The mode says what the node's disk keeps of unsynced writes.
func (h *host) crash(mode vfs.CrashMode, seed uint64) {
	h.disk = h.disk.CrashClone(mode, seed)
	if p := h.process; p != nil {
		var err error
		h.process = nil
		_ = p.node.End() // the files are those of the old disk
		h.dir, err = p.replica.crash()
		must(p.replica.name+": ", err)
		h.world.Count("crashes")
	}
}

// process is a node from its start to its crash, and its [stepped.Host].
type process struct {
	*host
	node    *stepped.Node
	replica *replica
	alarm   *sim.Event
	awake   bool // a turn is scheduled
}

func (p *process) Now() time.Duration { return p.clock.Now() }
func (p *process) Random() uint64     { return p.random.Uint64() }
func (p *process) Disk() vfs.FS       { return p.disk }

// after calls do within a time, later if the process is frozen, and never if it has ended.
func (p *process) after(most time.Duration, do func()) {
	p.world.After(p.upTo(most), func() {
		switch {
		case p.process != p:
		case p.frozen:
			p.after(pollInterval, do)
		default:
			do()
		}
	})
}

func (p *process) Wake() {
	if !p.awake {
		p.awake = true
		p.after(200*time.Microsecond, p.turn)
	}
}

func (p *process) turn() {
	p.awake = false
	deadline, err := p.node.Turn()
	if errors.Is(err, vfs.ErrIO) {
		p.crash(vfs.CrashKill, 0)
		return
	}
	if errors.Is(err, errInterrupted) {
		p.crash(vfs.CrashKill, 0)
		p.world.After(p.upTo(time.Second), p.start)
		return
	}
	must(p.replica.name+" has stopped: ", err)
	p.alarm.Reset(min(p.clock.Until(deadline), pollInterval)) // a fault may change the clock meanwhile
}

func (p *process) Later(kind stepped.Work, do func()) {
	switch kind {
	case stepped.Save:
		p.after(2*time.Millisecond+time.Duration(p.slowDisk*float64(2*time.Second)), func() { p.save(do) })
	case stepped.Files:
		p.after(10*time.Millisecond, do)
	case stepped.Apply:
		p.after(time.Millisecond+time.Duration(p.slowApply*float64(3*time.Second)), do)
	}
}

func (p *process) save(write func()) {
	switch fault := p.inWrite; {
	case fault != nil:
		p.inWrite = nil
		p.disk.FailAfter(p.disk.Operations() + 1 + p.random.IntN(3))
		write()
		fault()
	case p.hung:
		p.after(pollInterval, func() { p.save(write) })
	default:
		write()
	}
}

func (p *process) Call(peer raft.NodeID, request proto.PeerRequest, timeout time.Duration, done func(proto.PeerResponse, error)) {
	to := slices.IndexFunc(p.hosts, func(h *host) bool { return idOf(h.number) == peer })
	end := orTimeout(p.world, timeout, errTimeout, done)
	p.network.Send(p.number, to, request, func() {
		if other := p.hosts[to].process; other != nil {
			other.node.Receive(request, func(response proto.PeerResponse, err error) {
				p.network.Send(to, p.number, response, func() { end(response, err) })
			})
		}
	})
}
