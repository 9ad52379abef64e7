package hosts_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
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
