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

// mustEncode returns the bytes of a message.
func mustEncode(m encoding.BinaryAppender) []byte {
	b, err := m.AppendBinary(nil)
	if err != nil {
		panic(err)
	}
	return b
}

// mustDecode decodes a message that a node has sent.
func mustDecode[M any, P interface {
	*M
	encoding.BinaryUnmarshaler
}](b []byte) *M {
	m := P(new(M))
	if err := m.UnmarshalBinary(b); err != nil {
		panic(err)
	}
	return (*M)(m)
}

func (n *node) send(r core.Request) {
	switch m := r.Message.(type) {
	case *proto.VoteRequest:
		sendCall[proto.VoteRequest, proto.VoteResponse](n, r)
	case *proto.Heartbeat:
		sendCall[proto.Heartbeat, proto.HeartbeatResponse](n, r)
	case *proto.TimeoutNow:
		sendCall[proto.TimeoutNow, proto.TimeoutNowResponse](n, r)
	case *proto.ForwardRequest:
		sendCall[proto.ForwardRequest, proto.ForwardResponse](n, r)
	case *proto.InstallSnapshot:
		sendCall[proto.InstallSnapshot, proto.SnapshotResponse](n, r)
	case *proto.AppendEntries:
		n.stream(r.To, m)
	default:
		panic(fmt.Sprintf("no way to send a %T", m))
	}
}

// sendCall sends a driver's request as a call.
func sendCall[Request, Response any, Q interface {
	*Request
	proto.PeerRequest
	encoding.BinaryUnmarshaler
}, A interface {
	*Response
	proto.PeerResponse
	encoding.BinaryUnmarshaler
}](n *node, r core.Request) {
	epoch, to := n.epoch, n.find(r.To)
	arrive := func(b []byte, respond proto.Responder) { to.replica.Receive(Q(mustDecode[Request, Q](b)), respond) }
	n.carry(to, r.Message, r.Timeout, arrive, func(b []byte, err error) {
		switch {
		case !n.isInEpoch(epoch):
		case err != nil:
			n.replica.Answered(r, nil, err)
		default:
			n.replica.Answered(r, A(mustDecode[Response, A](b)), nil)
		}
	})
}

// carry delivers a request to a node and its answer back, or reports a timeout. It does not duplicate forwarded
// calls, because a transport must deliver commands at most once.
func (n *node) carry(to *node, message proto.PeerRequest, timeout time.Duration, arrive func([]byte, proto.Responder), answer func([]byte, error)) {
	ended, arrived, request := false, false, mustEncode(message)
	self := n.id // the node may be renamed before the answer
	end := func(response []byte, err error) {
		if !ended {
			ended = true
			answer(response, err)
		}
	}
	timer := n.world.After(timeout, func() { end(nil, errTimeout) })
	n.network.Send(n.number, to.number, message, func() {
		if _, isForward := message.(*proto.ForwardRequest); to.replica == nil || arrived && isForward {
			return
		}
		arrived = true
		theirs := to.process
		arrive(request, func(response proto.PeerResponse, err error) {
			if to.process != theirs {
				return
			}
			to.recordOtherDisk(n, message)
			var answer []byte
			var shown any = err
			if err == nil {
				answer, shown = to.answer(self, response), response
			}
			n.network.Send(to.number, n.number, shown, func() {
				timer.Cancel()
				end(answer, err)
			})
		})
	})
}

// answer checks and encodes an outgoing answer.
func (n *node) answer(to proto.NodeID, response proto.PeerResponse) []byte {
	n.checkAnswer(to, response)
	return mustEncode(response)
}

// stream sends entries over the stream of their term.
func (n *node) stream(id proto.NodeID, m *proto.AppendEntries) {
	p := n.peers[id]
	epoch := n.epoch
	if p == nil || p.term != m.Term {
		n.closeStream(id)
		p = &peerStream{term: m.Term, to: n.find(id)}
		p.stream = n.network.NewStream(n.number, p.to.number, func() {
			if n.isInEpoch(epoch) && n.peers[id] == p {
				delete(n.peers, id)
				n.replica.AppendLost(id, m.Term, errTimeout)
			}
		})
		n.peers[id] = p
	}
	b, to := mustEncode(m), p.to
	p.stream.Send(m, func() {
		if to.driver == nil {
			p.stream.Break()
			return
		}
		theirs := to.epoch
		to.replica.Receive(mustDecode[proto.AppendEntries](b), func(response proto.PeerResponse, err error) {
			to.recordOtherDisk(n, m)
			switch {
			case to.epoch != theirs:
			case err != nil:
				p.stream.Break()
			case to.mute:
			default:
				answer := to.answer(n.id, response)
				p.stream.Answer(response, func() {
					if n.isInEpoch(epoch) {
						n.replica.AppendAnswered(id, m.Term, mustDecode[proto.AppendResponse](answer))
					}
				})
			}
		})
	})
}

func (n *node) closeStream(id proto.NodeID) {
	if p := n.peers[id]; p != nil {
		p.stream.Close()
		delete(n.peers, id)
	}
}

// reportGone makes most transports report soon that this node's process has ended, if it leads.
func (n *node) reportGone(counted string) {
	if n.driver == nil || n.driver.Role() != proto.Leader {
		return
	}
	n.world.Count(counted)
	term := n.driver.Term()
	for _, other := range n.nodes {
		if epoch := other.epoch; other != n && n.random.IntN(8) > 0 {
			n.world.After(n.upTo(20*time.Millisecond), func() {
				if other.isInEpoch(epoch) {
					other.replica.LeaderEnded(term)
				}
			})
		}
	}
}

// scheduleProxyOutage makes a proxy in front of the leader close and refuse connections for a while. The leader
// keeps serving its clients.
func (s *simulation) scheduleProxyOutage() {
	s.world.After(time.Duration(s.random.Int64N(int64(3*s.settings.faultPhase))), func() {
		if leader := s.leader(); leader != nil && !s.faultsOver {
			for _, n := range s.nodes {
				s.network.Clog(leader.number, n.number, s.world.Now()+electionTimeout/2)
			}
			leader.reportGone("running leaders reported gone")
		}
	})
}

// injector implements [sim.Machines]. It ignores faults once their phase has ended.
type injector struct{ *simulation }

func (m injector) node(i int) *node { return m.nodes[i] }

// Kill ends a process, sometimes with an orderly stop.
func (m injector) Kill(i int) {
	switch n := m.node(i); {
	case m.faultsOver:
	case n.replica != nil && !n.frozen && !n.hung && n.random.IntN(8) == 0:
		n.stop()
	default:
		n.kill()
	}
}

func (m injector) PowerCut(i int, seed uint64) {
	if m.faultsOver {
		return
	}
	modes := []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter}
	mode := modes[rand.New(rand.NewPCG(seed, 1)).IntN(len(modes))]
	m.world.Count("power cut, " + mode.String())
	m.node(i).crash(mode, seed)
}

func (m injector) InWrite(i int, happen func()) {
	if !m.faultsOver {
		m.node(i).inWrite = happen
	}
}

func (m injector) Start(i int) {
	if !m.faultsOver {
		m.node(i).inWrite = nil
		m.node(i).disk.Inject(nil)
		m.node(i).start()
	}
}

func (m injector) Freeze(i int, frozen bool)   { m.node(i).freeze(frozen && !m.faultsOver) }
func (m injector) SlowDisk(i int, by float64)  { m.node(i).slowDisk = m.unlessOver(by) }
func (m injector) HangDisk(i int, hung bool)   { m.node(i).hang(hung && !m.faultsOver) }
func (m injector) SlowApply(i int, by float64) { m.node(i).slowApply = m.unlessOver(by) }
func (m injector) Clock(i int) *sim.Clock      { return m.node(i).clock }
func (m injector) FailSync(i int, seed uint64) {
	if !m.faultsOver {
		m.node(i).disk.Inject(vfs.Nth(vfs.OpSync, 1+int(seed%5), vfs.ErrIO))
	}
}

func (m injector) Leader() int {
	if n := m.leader(); n != nil {
		return n.number
	}
	return -1
}

func (m injector) unlessOver(by float64) float64 {
	if m.faultsOver {
		return 0
	}
	return by
}

// enqueue puts an entry into the node's inbox, and calls done with its outcome.
func (n *node) enqueue(kind proto.EntryKind, data []byte, done func(proto.Result, error)) {
	if err := n.replica.Inbox.Enqueue(kind, data, replica.Callback(done)); err != nil {
		done(proto.Result{}, err)
	}
}

// propose proposes a client's command on the node, which may forward it to its leader. It calls ended with the
// outcome recorded in op.
func (n *node) propose(op *sim.Operation, ended func()) {
	recordOutcome := func(result proto.Result, err error) {
		n.recordOutcome(op, result, err)
		ended()
	}
	n.enqueue(proto.EntryCommand, []byte(op.Command), func(result proto.Result, err error) {
		var elsewhere *proto.NotLeaderError
		if n.settings.forwards && errors.As(err, &elsewhere) && elsewhere.Leader != "" {
			n.world.Count("commands forwarded")
			p := procedure.NewForward(elsewhere.Leader, proto.ForwardPropose, []byte(op.Command))
			n.runProcedure(p, clientTimeout, func(result proto.Result, err error) {
				n.count(err, "forwarded commands done", "forwarded commands that failed")
				recordOutcome(result, err)
			})
			return
		}
		recordOutcome(result, err)
	})
}

// forwardResponder returns the function that handles the driver's answer to a forwarded call. The transport ends
// the call's context after timeout.
func (n *node) forwardResponder(request *proto.ForwardRequest, timeout time.Duration, respond proto.Responder) proto.Responder {
	answer := func(result proto.Result, err error) { respond(proto.NewForwardResponse(result, err), nil) }
	return func(response proto.PeerResponse, err error) {
		if err != nil {
			respond(nil, err)
			return
		}
		switch p := procedure.ForRequest(request, response.(*proto.ForwardResponse)); {
		case p != nil:
			n.runProcedure(p, min(timeout, 20*electionTimeout), answer)
		case response.(*proto.ForwardResponse).Code == proto.CodeOK:
			n.enqueue(proto.EntryCommand, request.Payload, answer)
		default:
			respond(response, nil)
		}
	}
}

// recordOutcome records the result that a client gets.
func (n *node) recordOutcome(op *sim.Operation, result proto.Result, err error) {
	op.Return = n.world.Now()
	var unknown *proto.OutcomeUnknownError
	switch {
	case err == nil:
		op.Outcome, op.Index, op.Term, op.Response = sim.Done, uint64(result.Index), uint64(result.Term), string(result.Response)
	case errors.As(err, &unknown):
		op.Outcome, op.Index, op.Term = sim.Unknown, uint64(unknown.Index), uint64(unknown.Term)
		n.scheduleResolve(op)
	case proto.CodeOf(err) == proto.CodeOutcomeUnknown:
		op.Outcome = sim.Unknown
	default:
		op.Outcome = sim.Refused
	}
	n.world.Count("operations " + string(op.Outcome))
}

// scheduleRestart kills the process soon, and restarts it. Callers use it at the worst moments.
func (n *node) scheduleRestart() {
	n.world.After(n.upTo(200*time.Millisecond), func() { injector{n.simulation}.Kill(n.number) })
	n.world.After(500*time.Millisecond, func() { injector{n.simulation}.Start(n.number) })
}

func (n *node) count(err error, good, bad string) {
	if err != nil {
		good = bad
	}
	n.world.Count(good)
}

// upTo draws a duration below most.
func (n *node) upTo(most time.Duration) time.Duration {
	return time.Duration(n.random.Int64N(int64(most)))
}

// corruptSnapshot damages the newest snapshot of a machine that is down, if the node can do without it. It spares
// the header, because a damaged header may look like that of a later version.
func (n *node) corruptSnapshot() {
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
	n.snapshotCorrupted = true
	n.keepScrubbing()
	n.world.Count("snapshots damaged")
	n.world.Log(sim.Line{Kind: "damage", Node: n.number, Peer: -1, Text: newest})
}

// indexOf returns the index in the name of a snapshot's file.
func indexOf(name string) proto.Index {
	var index, term uint64
	if _, err := fmt.Sscanf(path.Base(name), "%016x-%016x.snap", &index, &term); err != nil {
		panic(err)
	}
	return proto.Index(index)
}

// machineSnapshot is a snapshot of a simulated state machine.
type machineSnapshot struct {
	Applied int // commands
	Values  map[string]string
	Recent  []string
	Index   proto.Index // of the last command
	Wrong   bool        `json:",omitempty"`
}

func (m *stateMachine) Snapshot() ([]byte, error) {
	return json.Marshal(machineSnapshot{m.n, m.store.Values(), m.latest(20), m.index, m.wrong})
}

func (m *stateMachine) Restore(snapshot []byte) error {
	var state machineSnapshot
	if err := json.Unmarshal(snapshot, &state); err != nil {
		return err
	}
	m.n, m.store, m.recent, m.index = state.Applied, sim.StoreOf(state.Values), state.Recent, state.Index
	m.wrong = state.Wrong
	if err := m.node.oracle.Restored(m.node.number, m.n, m.store); err != nil {
		m.node.judge.Failf("the clients' view", "%v", err)
	}
	m.node.kept = snapshot
	m.node.world.Count("snapshots restored")
	return nil
}

// startSnapshotOperator asks for snapshots at random times.
func startSnapshotOperator(s *simulation) {
	random := s.world.Random(s.name + "operator")
	var act func()
	act = func() {
		if s.faultsOver {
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

// countCompactions counts a run in which members have compacted their logs at different entries.
func (s *simulation) countCompactions() {
	least, most := proto.Index(math.MaxUint64), proto.Index(0)
	for _, n := range s.healthyMembers() {
		least, most = min(least, n.compacted), max(most, n.compacted)
	}
	if s.settings.uneven && least < most {
		s.world.Count("members that compact at different times")
	}
}
