package hosts_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// listen returns once the founders on these hosts need not wait. For that they must share another group.
func (f *fleet) listen(ids ...raft.NodeID) {
	f.t.Helper()
	f.createOnAll(1000, ids...)
	time.Sleep(8*electionTimeout + heartbeat)
}

// Only a replica with an old state, or after a deletion, needs to know what the others have.
func TestCreateOfANewGroupWaitsForNoPeer(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.network.Isolate("a")
		began := time.Now()
		f.create("a", 1, abc...)
		require.Zero(t, time.Since(began))
	})
}

// requireFoundersWait requires that a new group begins only after the whole wait of its founders.
func (f *fleet) requireFoundersWait(group raft.GroupID, founders ...raft.NodeID) {
	f.t.Helper()
	f.createOnAll(group, founders...)
	time.Sleep(4*electionTimeout - time.Millisecond)
	for _, id := range founders {
		require.Zero(f.t, f.node(id, group).Status().LastIndex, id)
	}
	f.leader(group)
}

func TestRunningHostsFoundGroupsWithoutAWait(t *testing.T) {
	t.Parallel()
	const groups = 48
	for _, hosts := range testenv.Size([]int{3}, []int{2, 3, 5}) {
		inBubble(t, hosts, options{}, func(t *testing.T, f *fleet) {
			f.listen(f.ids...)
			for group := range raft.GroupID(groups) {
				f.createOnAll(group+1, f.ids...)
			}
			time.Sleep(heartbeat / 10)
			for _, id := range f.ids {
				s := f.host(id).Status()
				require.Zero(t, s.Leaderless, "%s of %d", id, hosts)
				require.Greater(t, s.Leading, 1, "the leaders are spread")
			}
			f.propose(groups, "at once")
		})
	}
}

func TestFoundersWaitUnlessAllTheirHostsHaveListened(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.listen(f.ids...)
		f.requireFoundersWait(1, "a")
		f.requireFoundersWait(0, "a", "b")
		f.stop("c")
		f.start("c")
		f.requireFoundersWait(2, abc...)
	})
}

// The survivor has no majority, so it opens no replica. Only its requests for votes show that the group exists.
func TestCallBeforeCreateKeepsWipedFoundersFromFoundingAgain(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.createOnAll(1, "a", "b")
		f.propose(1, "kept")
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("c")))
		f.crash("c")
		f.network.Intercept(func(raft.NodeID, raft.NodeID, any) raft.Verdict { return raft.Verdict{Drop: true} })
		f.wipe("a")
		f.wipe("b")
		f.network.Intercept(nil)
		f.start("c")
		f.listen("a", "b")
		time.Sleep(4 * convergeTime)
		require.False(t, f.has("a", 1) || f.has("b", 1))
		f.createOnAll(1, "a", "b")
		f.requireNoGroup(1, "a", "b")
	})
}

// Hosts that have listened let a new group begin at once, unless they have just heard of a group that they lack.
func TestRequestForAMissingGroupMakesInitialMembersWait(t *testing.T) {
	t.Parallel()
	inBubble(t, 2, options{}, func(t *testing.T, f *fleet) {
		f.listen("a", "b")
		stranger := f.network.Transport("c")
		for _, id := range f.ids {
			header := raft.Header{Fingerprint: [16]byte{1}, Group: 1, From: "c", To: id, Disk: 7, Founding: 9}
			_, err := stranger.CallVote(f.context(), id, &raft.VoteRequest{Header: header, Term: 3, PreVote: true})
			require.Error(t, err)
		}
		f.requireFoundersWait(2, "a", "b")
	})
}

func TestWipedFoundersWaitForSurvivorsThatTheyCouldNotHear(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		f.createOnAll(1, "a", "b")
		f.propose(1, "kept")
		for _, id := range f.ids[2:] {
			require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member(id)))
		}
		f.makeLeader(1, "c")
		f.network.Intercept(func(from, to raft.NodeID, _ any) raft.Verdict { return raft.Verdict{Drop: (from < "c") != (to < "c")} })
		f.wipe("a")
		f.wipe("b")
		f.createOnAll(2, abc...) // it cannot begin
		f.createOnAll(3, "a")
		f.createOnAll(4, "b")
		time.Sleep(convergeTime)
		f.createOnAll(1, "a", "b")
		time.Sleep(electionTimeout)
		f.network.Intercept(nil)
		time.Sleep(convergeTime)
		require.Equal(t, []string{"kept"}, f.awaitEqual(1, f.ids...))
	})
}

func TestOldCallsMakeNoLaterReplicaAFounder(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.create("a", 1, abc...)
		f.listen(f.ids...)
		sent := f.archiveRequestsTo("a")
		f.found(1)
		f.crash("b", "c")
		f.wipe("a")
		f.create("a", 1, abc...)
		time.Sleep(convergeTime)
		calls := 0
		for _, request := range sent.all() {
			if r, ok := request.(*raft.ForwardRequest); ok && r.Kind == raft.ForwardFound && r.Incarnation != 0 {
				calls++
				require.NoError(t, f.deliver("a", request))
			}
		}
		require.Positive(t, calls)
		f.requireNoGroup(1, "a")
	})
}

func TestHostWritesTheRecordsOfManyNewGroupsBitByBit(t *testing.T) {
	t.Parallel()
	const groups = 300
	inBubble(t, 2, options{configure: func(c *raft.HostConfig) { c.Repair = true }}, func(t *testing.T, f *fleet) {
		recorded := func() (n int) {
			for group := range groups {
				names, _ := f.machines["a"].disk.List(fmt.Sprintf("host/groups/%d.1", group+1))
				n += len(names)
			}
			return n
		}
		for group := range raft.GroupID(groups) {
			f.createOnAll(group+1, f.ids...)
		}
		time.Sleep(4*electionTimeout + heartbeat)
		require.GreaterOrEqual(t, recorded(), 128)
		require.Less(t, recorded(), groups)
		time.Sleep(12 * electionTimeout)
		require.Equal(t, groups, recorded())

		f.stop("a")
		f.start("a")
		f.createOnAll(groups+1, f.ids...)
		f.propose(groups+1, "x")
		time.Sleep(2 * heartbeat)
		names, err := f.machines["a"].disk.List(fmt.Sprintf("host/groups/%d.1", groups+1))
		require.NoError(t, err, "records that exist take no turn")
		require.NotEmpty(t, names)
	})
}

// growFromA founds a group on a alone, and adds b and c.
func (f *fleet) growFromA(group raft.GroupID) {
	f.t.Helper()
	f.create("a", group, "a")
	f.propose(group, "first")
	require.NoError(f.t, f.leading(group).AddVoter(f.context(), fixture.Member("b")))
	require.NoError(f.t, f.leading(group).AddVoter(f.context(), fixture.Member("c")))
	f.awaitEqual(group, abc...)
}

func TestReplicasThatDoNotRunPreventASecondFounding(t *testing.T) {
	t.Parallel()
	const long = 3 * convergeTime
	restart := func(f *fleet, open func() error) {
		f.crash("b", "c")
		f.options.open = func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			if id == "a" {
				return r, nil
			}
			return r, open()
		}
		for _, id := range abc[1:] {
			h := f.build(id)
			go func() { _ = h.Start(f.t.Context()) }()
		}
	}
	for name, silence := range map[string]func(*fleet, raft.GroupID, time.Time){
		"slow Open": func(f *fleet, _ raft.GroupID, until time.Time) {
			restart(f, func() error { time.Sleep(time.Until(until)); return nil })
		},
		"failing Open": func(f *fleet, _ raft.GroupID, until time.Time) {
			restart(f, func() error {
				if time.Now().Before(until) {
					return errors.New("its database is locked")
				}
				return nil
			})
		},
		"stopped": func(f *fleet, group raft.GroupID, _ time.Time) {
			require.NoError(f.t, f.node("b", group).Stop(f.context()))
			require.NoError(f.t, f.node("c", group).Stop(f.context()))
		},
	} {
		for _, group := range testenv.Size([]raft.GroupID{1}, []raft.GroupID{0, 1}) {
			for _, delay := range []time.Duration{0, convergeTime} {
				t.Run(fmt.Sprint(name, ", group ", group, ", Create after ", delay), func(t *testing.T) {
					inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
						f.growFromA(group)
						until := time.Now().Add(long)
						f.network.Isolate("a")
						silence(f, group, until)
						f.wipe("a")
						f.network.Heal()
						time.Sleep(delay)
						n := f.create("a", group, "a")
						time.Sleep(time.Until(until))
						require.Zero(t, n.Status().LastIndex)

						f.create("b", group)
						f.create("c", group)
						require.Equal(t, []string{"first"}, f.awaitEqual(group, abc...))
					})
				})
			}
		}
	}
}
