package hosts_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/test/process"
)

// A host in a real process. The test binary runs it, and the test calls it through its standard input and output.

// processSettings is the task of a test binary that is to be a host.
type processSettings struct {
	ID     raft.NodeID
	Peers  map[raft.NodeID]string
	Groups int
	Dir    string
	Trace  string // the file for what the state machines apply

	IsUnaided bool // it creates no groups
}

// hostProcess is one run of a host.
type hostProcess struct {
	*process.Process
	*rpc.Client
}

type pipes struct {
	io.Reader
	io.WriteCloser
}

func startProcess(t *testing.T, settings processSettings) *hostProcess {
	encoded, err := json.Marshal(settings)
	require.NoError(t, err)
	command := process.Self(t, string(encoded), "-test.run=^TestHostProcess$")
	requests, replies := process.Pipes(t, command)
	return &hostProcess{process.Start(t, command), rpc.NewClient(pipes{replies, requests})}
}

// TestHostProcess is the program of such a process. It ends with its input, or once the host or a replica fails.
func TestHostProcess(t *testing.T) {
	var settings processSettings
	if json.Unmarshal([]byte(process.Task()), &settings) != nil {
		t.Skip("other tests run it as a process")
	}
	check := func(err error) {
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	trace, err := os.Create(settings.Trace)
	check(err)
	s := &Service{registers: make([]*registers, settings.Groups)}
	for group := range s.registers {
		s.registers[group] = &registers{group: group, trace: trace, store: sim.NewStore()}
	}
	s.host, err = raft.NewHost(raft.HostConfig{
		Logger: zap.NewNop(), // any output counts as a failure
		ID:     settings.ID, Address: settings.Peers[settings.ID], Cluster: "killed", DataDir: settings.Dir,
		SegmentBytes: 128 << 10, HeartbeatInterval: 2 * heartbeat, ElectionTimeout: 2 * electionTimeout, ForwardProposals: true,
		Admit:    func(context.Context, raft.JoinRequest) error { return nil },
		LogBytes: 2 << 20,
		Open: func(group raft.GroupID, _ bool, config *raft.Config) (raft.StateMachine, error) {
			config.LeaseReads = group%4 == 3
			return s.registers[group], nil
		},
	}, raft.NewTCPTransport(nil, 2*electionTimeout))
	check(err)
	go func() {
		check(s.host.Start(t.Context()))
		for group := range raft.GroupID(settings.Groups) {
			if !settings.IsUnaided {
				go func() {
					_, err := s.host.Create(t.Context(), group, settings.Peers)
					check(err)
				}()
			}
		}
		for s.host.Status().Stopped == 0 && s.host.Err() == nil {
			time.Sleep(heartbeat)
		}
		check(fmt.Errorf("the host or a group has stopped: %v %+v", s.host.Err(), s.host.Overview(raft.ReadyOptions{}).Readiness.Err()))
	}()
	server := rpc.NewServer()
	check(server.Register(s))
	server.ServeConn(pipes{os.Stdin, os.Stdout})
	check(errors.New("the test has ended"))
}

// Service is what a process offers. Package rpc needs the names to be exported.
type Service struct {
	host      *raft.Host
	registers []*registers // by group
}

// Request is a command of [sim.Store]. A get is a linearizable read, which bypasses the log.
type Request struct {
	Group   raft.GroupID
	Command string
}

func (r Request) isRead() bool { return strings.Contains(r.Command, " get ") }

// Reply is the result of a Request.
type Reply struct {
	Outcome  sim.Outcome
	Response string
	Index    uint64 // of a write
	Commands int    // that the state had applied at a read
}

// commandBytes is what a command takes in the log, so that the logs fill quickly.
const commandBytes = 400

func (s *Service) Do(request Request, reply *Reply) error {
	ctx, cancel := context.WithTimeout(context.Background(), 4*electionTimeout)
	defer cancel()
	reply.Outcome = sim.Refused
	n, ok := s.host.Node(request.Group)
	switch {
	case !ok:
	case request.isRead():
		if _, err := n.ReadIndex(ctx); err == nil {
			reply.Outcome = sim.Done
			reply.Response, reply.Commands = s.registers[request.Group].read(request.Command)
		}
	default:
		result, err := n.Propose(ctx, fmt.Appendf(nil, "%-*s", commandBytes, request.Command))
		if err == nil {
			*reply = Reply{Outcome: sim.Done, Response: string(result.Response), Index: uint64(result.Index)}
		} else if !errors.Is(err, raft.ErrNotAccepted) {
			reply.Outcome = sim.Unknown
		}
	}
	return nil
}

// Health is what a host says about itself.
type Health struct {
	Unready string
	Asleep  int
	Voting  int // replicas in whose committed configuration all three hosts vote
}

func (s *Service) Health(_ int, h *Health) error {
	o := s.host.Overview(raft.ReadyOptions{})
	h.Asleep = o.Status.Asleep
	if o.Readiness.Err() != nil {
		h.Unready = o.Readiness.Err().Error()
		return nil
	}
	for _, n := range s.host.Nodes() {
		status := n.Status()
		voters := slices.DeleteFunc(status.Members, func(m raft.Member) bool { return m.Role != raft.Voter })
		if len(voters) == len(abc) && status.CommitIndex >= status.ConfigurationIndex {
			h.Voting++
		}
	}
	return nil
}

// registers is a state machine that traces each command before anybody sees its effect. The trace outlives a kill.
type registers struct {
	group int
	trace io.Writer

	mu       sync.Mutex
	store    *sim.Store
	commands int
}

// traced is a line of a trace.
type traced struct {
	Group, Position int
	sim.Applied
}

func (*registers) Apply([]byte) ([]byte, error) { panic("a node calls ApplyBatch instead") }

func (r *registers) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lines bytes.Buffer
	for i, c := range commands {
		applied := sim.Applied{Index: uint64(c.Index), Command: string(bytes.TrimSpace(c.Data))}
		_ = json.NewEncoder(&lines).Encode(traced{r.group, r.commands, applied}) // it cannot fail
		results[i].Response = []byte(r.store.Apply(applied.Command))
		r.commands++
	}
	if _, err := lines.WriteTo(r.trace); err != nil {
		panic(err)
	}
}

func (r *registers) read(command string) (value string, commands int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.Apply(command), r.commands
}

type savedRegisters struct {
	Values   map[string]string
	Commands int
}

func (r *registers) Snapshot() ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return json.Marshal(savedRegisters{r.store.Values(), r.commands})
}

func (r *registers) Restore(snapshot []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var saved savedRegisters
	err := json.Unmarshal(snapshot, &saved)
	r.store, r.commands = sim.StoreOf(saved.Values), saved.Commands
	return err
}
