package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// archive keeps the requests that were sent to one host, and delivers them again.
type archive struct {
	fleet *fleet
	to    raft.NodeID

	mu       sync.Mutex
	requests []proto.PeerRequest
}

func (f *fleet) archiveRequestsTo(id raft.NodeID) *archive {
	a := &archive{fleet: f, to: id}
	f.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		if request, ok := message.(proto.PeerRequest); ok && to == id && from != courier {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.requests = append(a.requests, request)
		}
		return raft.Verdict{}
	})
	return a
}

func (a *archive) all() []proto.PeerRequest {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.requests)
}

// courier is the sender, on the network, of requests that a test delivers.
const courier raft.NodeID = "courier"

// deliver passes a request to a host, and returns its refusal or nil.
func (f *fleet) deliver(to raft.NodeID, request proto.PeerRequest) (err error) {
	transport, ctx := f.network.Transport(courier), f.context()
	require.NoError(f.t, transport.Serve(raft.Local{ID: courier}, struct{ raft.Handler }{}))
	defer transport.Close()
	switch r := request.(type) {
	case *raft.VoteRequest:
		_, err = transport.CallVote(ctx, to, r)
	case *raft.Heartbeat:
		_, err = transport.CallHeartbeat(ctx, to, r)
	case *raft.AppendEntries:
		_, err = transport.CallAppend(ctx, to, r)
	case *raft.InstallSnapshot:
		_, err = transport.CallSnapshot(ctx, to, r)
	case *raft.TimeoutNow:
		_, err = transport.CallTimeoutNow(ctx, to, r)
	case *raft.ForwardRequest:
		_, err = transport.CallForward(ctx, to, r)
	}
	return err
}

// requireNoGroup lets much time pass, and requires that the replicas of a group have no log.
func (f *fleet) requireNoGroup(group raft.GroupID, ids ...raft.NodeID) {
	f.t.Helper()
	time.Sleep(2 * convergeTime)
	for _, id := range ids {
		s := f.node(id, group).Status()
		require.Zero(f.t, s.LastIndex, id)
		require.Zero(f.t, s.Term, id)
	}
}

// requireNoMajority requires that a group commits nothing.
func (f *fleet) requireNoMajority(group raft.GroupID, ids ...raft.NodeID) {
	f.t.Helper()
	time.Sleep(convergeTime)
	require.Empty(f.t, f.leaderNow(group))
	for _, id := range ids {
		_, err := f.node(id, group).Propose(f.context(), []byte("too few"))
		require.ErrorIs(f.t, err, raft.ErrNotAccepted)
	}
}

func TestWipedHostHealsThroughAdmitWithItsRoles(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var asked []string
	admit := func(c *raft.HostConfig) {
		c.Admit = func(_ context.Context, r raft.JoinRequest) error {
			mu.Lock()
			defer mu.Unlock()
			asked = append(asked, fmt.Sprint(r.Member.ID, " ", r.Member.Role, " ", r.NewDisk))
			return nil
		}
	}
	inBubble(t, 4, options{configure: admit}, func(t *testing.T, f *fleet) {
		f.found(3)
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")))
		require.NoError(t, f.leading(2).AddLearner(f.context(), fixture.Member("d")))
		f.awaitEqual(2, f.ids...)
		f.wipe("d")
		require.Equal(t, []string{"first"}, f.awaitEqual(1, f.ids...))
		require.Equal(t, []string{"first"}, f.awaitEqual(2, f.ids...))
		time.Sleep(convergeTime)
		f.crash("d")
		f.start("d")
		time.Sleep(convergeTime)
		require.Equal(t, "a:voter b:voter c:voter d:voter ", f.roles(1))
		require.Equal(t, "a:voter b:voter c:voter d:learner ", f.roles(2))
		require.False(t, f.has("d", 3))
		mu.Lock()
		defer mu.Unlock()
		require.ElementsMatch(t, []string{"d voter true", "d learner true"}, asked)
	})
}

func TestWipedHostDoesNotCountIfAdmitRefuses(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitNone}, func(t *testing.T, f *fleet) {
		f.found(1)
		f.makeLeader(1, "a")
		f.wipe("c")
		f.requireNoGroup(1, "c")
		require.Contains(t, f.node("c", 1).Status().Reason, "Admit")
		f.stop("b")
		f.requireNoMajority(1, "a", "c")
		f.start("b")
		require.NoError(t, f.leading(1).EnsureMember(f.context(), fixture.Member("c")))
		require.Equal(t, []string{"first"}, f.awaitEqual(1, abc...))
	})
}

func TestHeartbeatForARemovedMemberOpensNothing(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		f.found(1)
		leader := f.makeLeader(1, "a")
		f.network.Isolate("c")
		require.NoError(t, leader.RemoveMember(f.context(), "c"))
		f.wipe("c")
		sent := f.archiveRequestsTo("c")
		f.network.Heal()
		time.Sleep(convergeTime)
		require.True(t, slices.ContainsFunc(sent.all(), listsMembers))
		require.False(t, f.has("c", 1))
		require.Len(t, f.opened("c"), 2, "the calls of the first replica")
		require.Equal(t, "a:voter b:voter ", f.roles(1))
	})
}

func listsMembers(request proto.PeerRequest) bool {
	beat, ok := request.(*raft.Heartbeat)
	return ok && len(beat.Members) > 0
}

func TestLateHeartbeatBringsNoRemovedMemberBack(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		f.found(1)
		leader, sent := f.makeLeader(1, "a"), f.archiveRequestsTo("c")
		f.stop("c")
		time.Sleep(electionTimeout)
		f.start("c")
		time.Sleep(electionTimeout)
		late := sent.all()[slices.IndexFunc(sent.all(), listsMembers)]
		require.NoError(t, leader.RemoveMember(f.context(), "c"))
		f.wipe("c")
		require.ErrorIs(t, f.deliver("c", late), raft.ErrOtherDisk)
		time.Sleep(convergeTime)
		require.ErrorIs(t, f.node("c", 1).Err(), raft.ErrRemoved)
		require.Equal(t, "a:voter b:voter ", f.roles(1))
	})
}

func TestAnotherClusterNameOpensNothing(t *testing.T) {
	t.Parallel()
	for _, names := range [][2]string{{"ours", "theirs"}, {"ours", ""}, {"", "theirs"}} {
		t.Run(fmt.Sprintf("%q calls %q", names[0], names[1]), func(t *testing.T) {
			var isRenamed bool
			name := func(c *raft.HostConfig) {
				admitAll(c)
				c.Cluster = names[0]
				if c.ID == "d" || isRenamed {
					c.Cluster = names[1]
				}
			}
			inBubble(t, 4, options{configure: name}, func(t *testing.T, f *fleet) {
				f.found(1)
				require.ErrorIs(t, f.makeLeader(1, "a").AddVoter(f.context(), fixture.Member("d")), raft.ErrWrongCluster)
				require.Empty(t, f.opened("d"))

				isRenamed = true
				sent := f.archiveRequestsTo("c")
				f.wipe("c")
				time.Sleep(convergeTime)
				require.True(t, slices.ContainsFunc(sent.all(), listsMembers))
				require.Len(t, f.opened("c"), 2, "the calls of the first replica")
				require.False(t, f.has("c", 1))
			})
		})
	}
}

func TestOnlyQuestionsAndHeartbeatsOpenAReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
		h := raft.Header{Fingerprint: [16]byte{1}, Group: 1, From: "b", To: "a", Incarnation: 3, Disk: 5, Founding: 7}
		members := []raft.Contact{{ID: "a", Incarnation: 5}, {ID: "b", Incarnation: 3}}
		beat := func(change func(*raft.Heartbeat)) *raft.Heartbeat {
			r := &raft.Heartbeat{Header: h, Term: 2, LeaderAddress: fixture.AddressOf("b"), Cluster: "fleet", Members: members}
			change(r)
			return r
		}
		vote := func(change func(*raft.VoteRequest)) *raft.VoteRequest {
			r := &raft.VoteRequest{Header: h, Term: 2, Address: fixture.AddressOf("b"), Cluster: "fleet", Members: &members}
			change(r)
			return r
		}
		refused := []proto.PeerRequest{
			vote(func(*raft.VoteRequest) {}),
			vote(func(r *raft.VoteRequest) { r.PreVote = true }),
			vote(func(r *raft.VoteRequest) { r.Disk = proto.AnyInitialMember }),
			vote(func(r *raft.VoteRequest) { r.PreVote, r.Disk, r.To = true, proto.WhichIncarnation, "c" }),
			vote(func(r *raft.VoteRequest) { r.PreVote, r.Disk, r.From = true, proto.WhichIncarnation, "a" }),
			beat(func(r *raft.Heartbeat) { r.Members = nil }),
			beat(func(r *raft.Heartbeat) { r.Members = members[1:] }),
			beat(func(r *raft.Heartbeat) { r.Disk = 9 }),
			beat(func(r *raft.Heartbeat) { r.To = "c" }),
			beat(func(r *raft.Heartbeat) { r.LeaderAddress = "" }),
			&raft.AppendEntries{Header: h, Term: 2},
			&raft.InstallSnapshot{Header: h, Term: 2},
			&raft.TimeoutNow{Header: h, Term: 2},
		}
		for kind := range raft.ForwardKind(32) {
			refused = append(refused, &raft.ForwardRequest{Header: h, Kind: kind})
		}
		for _, request := range refused {
			require.ErrorContains(t, f.deliver("a", request), "has no replica of group 1", "%+v", request)
		}
		require.Empty(t, f.opened("a"))

		require.ErrorIs(t, f.deliver("a", beat(func(*raft.Heartbeat) {})), raft.ErrOtherDisk)
		require.NoError(t, f.deliver("a", vote(func(r *raft.VoteRequest) { r.PreVote, r.Disk, r.Group = true, proto.WhichIncarnation, 2 })))
		require.Equal(t, []opening{{1, false}, {2, false}}, f.opened("a"), "neither request admits the replica")
	})
}

func TestDirectoryOfAnotherHostOrOfANodeIsRefused(t *testing.T) {
	t.Parallel()
	network, ctx := raft.NewMemoryNetwork(), t.Context()
	runHost := func(id raft.NodeID, dir string) error {
		open := func(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error) { return new(recorder), nil }
		h, err := raft.NewHost(raft.HostConfig{ID: id, Address: fixture.AddressOf(id), DataDir: dir, SegmentBytes: 64 << 10, Open: open}, network.Transport(id))
		require.NoError(t, err)
		return errors.Join(h.Start(ctx), h.Stop(ctx))
	}
	runNode := func(id raft.NodeID, dir string) error {
		config := raft.Config{ID: id, Address: fixture.AddressOf(id), Peers: peers(id), DataDir: dir, SegmentBytes: 64 << 10}
		n, err := raft.NewNode(config, new(recorder), network.Transport(id))
		require.NoError(t, err)
		return errors.Join(n.Start(ctx), n.Stop(ctx))
	}
	ofHost, ofNode := testenv.TempDir(t), testenv.TempDir(t)
	require.NoError(t, runHost("a", ofHost))
	require.NoError(t, runNode("a", ofNode))

	require.ErrorContains(t, runHost("b", ofHost), "it is the directory of host a")
	require.ErrorContains(t, runHost("a", ofNode), "it belongs to the log of a single node")
	require.ErrorContains(t, runNode("a", ofHost), "it belongs to a log that many groups share")

	require.NoError(t, runHost("a", ofHost), "a refusal changes nothing")
	require.NoError(t, runNode("a", ofNode))
}
