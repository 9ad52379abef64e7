package simulation

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/vfs"
)

// What is between the nodes of a simulation: messages as bytes, faults, clients.

// encoded turns a message into bytes.
func encoded(m encoding.BinaryAppender) []byte {
	b, err := m.AppendBinary(nil)
	if err != nil {
		panic(err)
	}
	return b
}

// decoded reads a message that a node has sent.
func decoded[M any, P interface {
	*M
	encoding.BinaryUnmarshaler
}](b []byte) *M {
	m := P(new(M))
	if err := m.UnmarshalBinary(b); err != nil {
		panic(err)
	}
	return (*M)(m)
}

func (n *simNode) send(r core.Request) {
	switch m := r.Message.(type) {
	case *proto.VoteRequest:
		ask[proto.VoteRequest, proto.VoteResponse](n, r)
	case *proto.Heartbeat:
		ask[proto.Heartbeat, proto.HeartbeatResponse](n, r)
	case *proto.TimeoutNow:
		ask[proto.TimeoutNow, proto.TimeoutNowResponse](n, r)
	case *proto.ForwardRequest:
		ask[proto.ForwardRequest, proto.ForwardResponse](n, r)
	case *proto.InstallSnapshot:
		ask[proto.InstallSnapshot, proto.SnapshotResponse](n, r)
	case *proto.AppendEntries:
		n.stream(r.To, m)
	default:
		panic(fmt.Sprintf("no way to send a %T", m))
	}
}

// ask makes a call for a request that comes out of a driver.
func ask[Request, Response any, Q interface {
	*Request
	proto.PeerRequest
	encoding.BinaryUnmarshaler
}, A interface {
	*Response
	proto.PeerResponse
	encoding.BinaryUnmarshaler
}](n *simNode, r core.Request) {
	life, to := n.life, n.find(r.To)
	arrive := func(b []byte, respond proto.Responder) { to.replica.Receive(Q(decoded[Request, Q](b)), respond) }
	n.carry(to, r.Message, r.Timeout, arrive, func(b []byte, err error) {
		switch {
		case !n.isIn(life):
		case err != nil:
			n.replica.Answered(r, nil, err)
		default:
			n.replica.Answered(r, A(decoded[Response, A](b)), nil)
		}
	})
}

// carry carries a request to a node and its answer back, or reports after a while
// that there is none. What it doubles is more than a transport may do: commands come
// once at most.
func (n *simNode) carry(to *simNode, message proto.PeerRequest, patience time.Duration, arrive func([]byte, proto.Responder), answer func([]byte, error)) {
	ended, came, request := false, false, encoded(message)
	self := n.id // until it has another name
	end := func(response []byte, err error) {
		if !ended {
			ended = true
			answer(response, err)
		}
	}
	timeout := n.world.After(patience, func() { end(nil, errSimTimeout) })
	n.network.Send(n.number, to.number, message, func() {
		if _, isForward := message.(*proto.ForwardRequest); to.replica == nil || came && isForward {
			return
		}
		came = true
		theirs := to.process
		arrive(request, func(response proto.PeerResponse, err error) {
			if to.process != theirs {
				return
			}
			to.noteTold(n, message)
			var answer []byte
			var shown any = err
			if err == nil {
				answer, shown = to.answer(self, response), response
			}
			n.network.Send(to.number, n.number, shown, func() {
				timeout.Cancel()
				end(answer, err)
			})
		})
	})
}

// answer turns an answer into bytes, as it leaves.
func (n *simNode) answer(to proto.NodeID, response proto.PeerResponse) []byte {
	n.checkAnswer(to, response)
	return encoded(response)
}

// stream sends entries over the stream of their term.
func (n *simNode) stream(id proto.NodeID, m *proto.AppendEntries) {
	p := n.peers[id]
	life := n.life
	if p == nil || p.term != m.Term {
		n.reset(id)
		p = &simPeer{term: m.Term, to: n.find(id)}
		p.stream = n.network.NewStream(n.number, p.to.number, func() {
			if n.isIn(life) && n.peers[id] == p {
				delete(n.peers, id)
				n.replica.AppendLost(id, m.Term, errSimTimeout)
			}
		})
		n.peers[id] = p
	}
	b, to := encoded(m), p.to
	p.stream.Send(m, func() {
		if to.driver == nil {
			p.stream.Break()
			return
		}
		theirs := to.life
		to.replica.Receive(decoded[proto.AppendEntries](b), func(response proto.PeerResponse, err error) {
			to.noteTold(n, m)
			switch {
			case to.life != theirs:
			case err != nil:
				p.stream.Break()
			case to.mute:
			default:
				answer := to.answer(n.id, response)
				p.stream.Answer(response, func() {
					if n.isIn(life) {
						n.replica.AppendAnswered(id, m.Term, decoded[proto.AppendResponse](answer))
					}
				})
			}
		})
	})
}

func (n *simNode) reset(id proto.NodeID) {
	if p := n.peers[id]; p != nil {
		p.stream.Close()
		delete(n.peers, id)
	}
}

// reportGone has most transports report soon that the process of this node has ended, if it leads.
func (n *simNode) reportGone(counted string) {
	if n.driver == nil || n.driver.Role() != proto.Leader {
		return
	}
	n.world.Count(counted)
	term := n.driver.Term()
	for _, other := range n.nodes {
		if life := other.life; other != n && n.random.IntN(8) > 0 {
			n.world.After(n.takes(20*time.Millisecond), func() {
				if other.isIn(life) {
					other.replica.LeaderEnded(term)
				}
			})
		}
	}
}

// refuseSoon has a proxy in front of the leader close and refuse connections for a while. The leader
// goes on serving its clients.
func (s *simulation) refuseSoon() {
	s.world.After(time.Duration(s.random.Int64N(int64(3*s.settings.faulty))), func() {
		if leader := s.leader(); leader != nil && !s.over {
			for _, n := range s.nodes {
				s.network.Clog(leader.number, n.number, s.world.Now()+simElectionTimeout/2)
			}
			leader.reportGone("living leaders that were taken for gone")
		}
	})
}

// simMachines lets faults reach the nodes, as long as there are to be faults.
type simMachines struct{ *simulation }

func (m simMachines) node(i int) *simNode { return m.nodes[i] }

// Kill ends a process, now and then in order.
func (m simMachines) Kill(i int) {
	switch n := m.node(i); {
	case m.over:
	case n.replica != nil && !n.frozen && !n.hung && n.random.IntN(8) == 0:
		n.stop()
	default:
		n.kill()
	}
}

func (m simMachines) PowerCut(i int, seed uint64) {
	if m.over {
		return
	}
	modes := []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter}
	mode := modes[rand.New(rand.NewPCG(seed, 1)).IntN(len(modes))]
	m.world.Count("power cut, " + mode.String())
	m.node(i).crash(mode, seed)
}

func (m simMachines) InWrite(i int, happen func()) {
	if !m.over {
		m.node(i).inWrite = happen
	}
}

func (m simMachines) Start(i int) {
	if !m.over {
		m.node(i).inWrite = nil
		m.node(i).disk.Inject(nil)
		m.node(i).start()
	}
}

func (m simMachines) Freeze(i int, frozen bool)   { m.node(i).freeze(frozen && !m.over) }
func (m simMachines) SlowDisk(i int, by float64)  { m.node(i).slowDisk = m.unlessOver(by) }
func (m simMachines) HangDisk(i int, hung bool)   { m.node(i).hang(hung && !m.over) }
func (m simMachines) SlowApply(i int, by float64) { m.node(i).slowApply = m.unlessOver(by) }
func (m simMachines) Clock(i int) *sim.Clock      { return m.node(i).clock }
func (m simMachines) FailSync(i int, seed uint64) {
	if !m.over {
		m.node(i).disk.Inject(vfs.Nth(vfs.OpSync, 1+int(seed%5), vfs.ErrIO))
	}
}

func (m simMachines) Leader() int {
	if n := m.leader(); n != nil {
		return n.number
	}
	return -1
}

func (m simMachines) unlessOver(by float64) float64 {
	if m.over {
		return 0
	}
	return by
}

// enqueue leaves an entry with the node, and calls back when its outcome is known.
func (n *simNode) enqueue(kind proto.EntryKind, data []byte, done func(proto.Result, error)) {
	if err := n.replica.Inbox.Enqueue(kind, data, replica.Callback(done)); err != nil {
		done(proto.Result{}, err)
	}
}

// propose leaves a client's command with the node, which may send it on to its leader,
// and calls back when its outcome is known.
func (n *simNode) propose(op *sim.Operation, ended func()) {
	conclude := func(result proto.Result, err error) {
		n.conclude(op, result, err)
		ended()
	}
	n.enqueue(proto.EntryCommand, []byte(op.Command), func(result proto.Result, err error) {
		var elsewhere *proto.NotLeaderError
		if n.settings.forwards && errors.As(err, &elsewhere) && elsewhere.Leader != "" {
			n.world.Count("commands forwarded")
			n.runProcedure(procedure.NewForward(elsewhere.Leader, proto.ForwardPropose, []byte(op.Command)), simPatience, func(result proto.Result, err error) {
				n.count(err, "forwarded commands done", "forwarded commands that failed")
				conclude(result, err)
			})
			return
		}
		conclude(result, err)
	})
}

// serving returns what takes the driver's answer to a call of a procedure. The transport ends the context of the
// call after patience.
func (n *simNode) serving(request *proto.ForwardRequest, patience time.Duration, respond proto.Responder) proto.Responder {
	answer := func(result proto.Result, err error) { respond(proto.NewForwardResponse(result, err), nil) }
	return func(response proto.PeerResponse, err error) {
		if err != nil {
			respond(nil, err)
			return
		}
		switch p := procedure.ForRequest(request, response.(*proto.ForwardResponse)); {
		case p != nil:
			n.runProcedure(p, min(patience, 20*simElectionTimeout), answer)
		case response.(*proto.ForwardResponse).Code == proto.CodeOK:
			n.enqueue(proto.EntryCommand, request.Payload, answer)
		default:
			respond(response, nil)
		}
	}
}

// conclude notes what a client is told.
func (n *simNode) conclude(op *sim.Operation, result proto.Result, err error) {
	op.Return = n.world.Now()
	var unknown *proto.OutcomeUnknownError
	switch {
	case err == nil:
		op.Outcome, op.Index, op.Term, op.Response = sim.Done, uint64(result.Index), uint64(result.Term), string(result.Response)
	case errors.As(err, &unknown):
		op.Outcome, op.Index, op.Term = sim.Unknown, uint64(unknown.Index), uint64(unknown.Term)
		n.resolveSoon(op)
	case proto.CodeOf(err) == proto.CodeOutcomeUnknown:
		op.Outcome = sim.Unknown
	default:
		op.Outcome = sim.Refused
	}
	n.world.Count("operations " + string(op.Outcome))
}

// What is done for snapshots in a simulation.

// failSoon ends the process when that hurts most, and has it come back.
func (n *simNode) failSoon() {
	n.world.After(n.takes(200*time.Millisecond), func() { simMachines{n.simulation}.Kill(n.number) })
	n.world.After(500*time.Millisecond, func() { simMachines{n.simulation}.Start(n.number) })
}

func (n *simNode) count(err error, good, bad string) {
	if err != nil {
		good = bad
	}
	n.world.Count(good)
}

// takes draws how long something takes.
func (n *simNode) takes(most time.Duration) time.Duration {
	return time.Duration(n.random.Int64N(int64(most)))
}

// rot damages the newest snapshot of a machine that is down, if the node can do
// without it. It leaves the header alone: that may look like one of a later version.
func (n *simNode) rot() {
	recovered := slices.Max(append(slices.Clip(n.members.recovered), 0)) // older snapshots are of another cluster
	names := slices.DeleteFunc(proto.SortedKeys(n.disk.Files()), func(name string) bool { return !isSnapshot(name) || indexOf(name) < recovered })
	if len(names) == 0 || n.compacted > 0 && (len(names) < 2 || indexOf(names[len(names)-2]) < n.compacted) {
		return
	}
	newest := names[len(names)-1]
	const header = 64
	offset := header + n.random.Int64N(int64(len(n.disk.Files()[newest])-header))
	if err := n.disk.Corrupt(newest, offset, 1<<n.random.IntN(8)); err != nil {
		panic(err)
	}
	n.rotten = true
	n.keepScrubbing()
	n.world.Count("snapshots damaged")
	n.world.Note(sim.Line{Kind: "damage", Node: n.number, Peer: -1, Text: newest})
}

// indexOf returns the index in the name of a snapshot's file.
func indexOf(name string) proto.Index {
	var index, term uint64
	if _, err := fmt.Sscanf(path.Base(name), "%016x-%016x.snap", &index, &term); err != nil {
		panic(err)
	}
	return proto.Index(index)
}

// simState is a snapshot of a simulated state machine.
type simState struct {
	Applied int // commands
	Values  map[string]string
	Recent  []string
	Index   proto.Index // of the last command
	Wrong   bool        `json:",omitempty"`
}

func (m *simMachine) Snapshot() ([]byte, error) {
	return json.Marshal(simState{m.n, m.store.Values(), m.latest(20), m.index, m.wrong})
}

func (m *simMachine) Restore(snapshot []byte) error {
	var state simState
	if err := json.Unmarshal(snapshot, &state); err != nil {
		return err
	}
	m.n, m.store, m.recent, m.index = state.Applied, sim.StoreOf(state.Values), state.Recent, state.Index
	m.wrong = state.Wrong
	if err := m.node.oracle.Restored(m.node.number, m.n, m.store); err != nil {
		m.node.judge.Accuse("the clients' view", "%v", err)
	}
	m.node.kept = snapshot
	m.node.world.Count("snapshots restored")
	return nil
}

// newSimOperator wants snapshots now and then.
func newSimOperator(s *simulation) {
	random := s.world.Random(s.name + "operator")
	var act func()
	act = func() {
		if s.over {
			return
		}
		if n := s.nodes[random.IntN(len(s.nodes))]; n.driver != nil {
			n.takeSnapshot(func(index proto.Index, err error) {
				n.count(err, "snapshots on demand", "snapshots on demand that failed")
			})
		}
		s.world.After(time.Duration(random.ExpFloat64()*float64(2*time.Second)), act)
	}
	s.world.After(time.Second, act)
}

// countCompactions counts a life in which members have compacted their logs at other entries.
func (s *simulation) countCompactions() {
	least, most := proto.Index(math.MaxUint64), proto.Index(0)
	for _, n := range s.whole() {
		least, most = min(least, n.compacted), max(most, n.compacted)
	}
	if s.settings.uneven && least < most {
		s.world.Count("members that compact at different times")
	}
}
