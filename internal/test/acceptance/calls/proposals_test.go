package calls_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// The outcomes of proposals.

// Scenario A1.
func TestOnlyWhatWasAcceptedMayAppear(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		a := c.Leader()
		bc := c.Others(a)

		_, err := c.Node(bc[0]).Propose(t.Context(), []byte("refused"))
		fixture.RequireRefused(t, err)

		// a's entry reaches its followers, but their answers do not reach a.
		c.Network.Cut(bc[0], a)
		c.Network.Cut(bc[1], a)
		pending := c.ProposeLater(t.Context(), a, "unknown")
		synctest.Wait()
		c.Network.Isolate(a)
		b := c.LeaderOf(bc...)
		require.Equal(t, []string{"unknown"}, c.Applied(b), "b commits what a had accepted")
		unknown := fixture.RequireUnknown(t, fixture.Receive(t, pending, "the outcome").Err)
		require.NotZero(t, unknown.Index)
		require.NotZero(t, unknown.Term)

		c.Network.Heal()
		c.Propose(b, "after")
		c.AwaitApplied("unknown", "after")
	})
}

// A1: Resolve determines an outcome that Propose reported as unknown.
//
// Scenario A1.
func TestOutcomeIsResolvedLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		a := c.Leader()
		bc := c.Others(a)
		resolve := func(id raft.NodeID, u *raft.OutcomeUnknownError) bool {
			committed, err := c.Node(id).Resolve(t.Context(), u.Index, u.Term)
			require.NoError(t, err)
			return committed
		}
		c.Network.Cut(bc[0], a)
		c.Network.Cut(bc[1], a)
		kept := c.ProposeLater(t.Context(), a, "kept")
		synctest.Wait()
		c.Network.Isolate(a)
		lost := c.ProposeLater(t.Context(), a, "lost")
		b := c.LeaderOf(bc...)
		one := fixture.RequireUnknown(t, fixture.Receive(t, kept, "the outcome").Err)
		two := fixture.RequireUnknown(t, fixture.Receive(t, lost, "the outcome").Err)
		require.True(t, resolve(b, one))
		require.False(t, resolve(b, two), "the new leader's own entry is in its place")

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Node(a).Resolve(ctx, two.Index, two.Term)
		require.ErrorIs(t, err, context.DeadlineExceeded, "an isolated node cannot know")
		waits := make(chan bool, 2)
		for _, u := range []*raft.OutcomeUnknownError{one, two} {
			go func() { waits <- resolve(a, u) }()
		}
		synctest.Wait()
		require.Empty(t, waits)
		c.Network.Heal()
		c.AwaitApplied("kept")
		require.NotEqual(t, <-waits, <-waits)
		for _, id := range c.IDs {
			require.True(t, resolve(id, one))
			require.False(t, resolve(id, two))
		}

		_, err = c.Node(a).Resolve(t.Context(), 0, 0)
		require.ErrorContains(t, err, "is not known")
		stopped := make(chan error, 1)
		node := c.Node(a)
		go func() {
			_, err := node.Resolve(t.Context(), 1000, c.Status(b).Term)
			stopped <- err
		}()
		synctest.Wait()
		c.Stop(a)
		require.ErrorIs(t, <-stopped, raft.ErrStopped)
		_, err = node.Resolve(t.Context(), one.Index, one.Term)
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

// Scenario A11.
func TestProposalsThatAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		follower := c.Others(leader)[0]

		_, err := c.Node(follower).Propose(t.Context(), []byte("to a follower"))
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrNotLeader)
		var elsewhere *raft.NotLeaderError
		require.ErrorAs(t, err, &elsewhere)
		require.Equal(t, raft.NotLeaderError{Leader: leader, Address: c.Addresses()[leader]}, *elsewhere)
		require.ErrorIs(t, fixture.ProposeAsync(t.Context(), c.Node(follower)), raft.ErrNotLeader)

		_, err = c.Node(leader).Propose(t.Context(), make([]byte, 1<<20+1))
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrTooLarge)

		largest := c.Propose(leader, strings.Repeat("x", 1<<20))
		empty := c.Propose(leader, "")
		require.Equal(t, largest.Index+1, empty.Index, "an empty command is a command")
		c.AwaitApplied(strings.Repeat("x", 1<<20), "")

		c.Network.Isolate(c.IDs...)
		c.Eventually(convergeTime, "an election", func() bool { return c.Status(follower).Role == raft.PreCandidate })
		_, err = c.Node(follower).Propose(t.Context(), []byte("during an election"))
		require.ErrorAs(t, err, &elsewhere)
		require.Empty(t, elsewhere.Leader)
		c.Network.Heal()
	})
}

func TestContextEndsInTheQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.MaxUnappliedBytes = 1 }})
		leader := c.Leader()
		for _, id := range c.Others(leader) {
			c.Disk(id).Stall()
		}
		first := c.ProposeLater(t.Context(), leader, "in the log")
		synctest.Wait()
		before := c.ProposeLater(t.Context(), leader, "before")
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		leaves := c.ProposeLater(ctx, leader, "leaves")
		synctest.Wait()
		after := c.ProposeLater(t.Context(), leader, "after")
		synctest.Wait()
		cancel()
		err := fixture.Receive(t, leaves, "the outcome").Err
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, context.Canceled)
		_, err = c.Node(leader).Propose(ctx, []byte("never starts"))
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, context.Canceled)

		for _, id := range c.Others(leader) {
			c.Disk(id).Resume()
		}
		time.Sleep(time.Second)
		results := []raft.Result{fixture.Receive(t, first, "first").Result, fixture.Receive(t, before, "before").Result, fixture.Receive(t, after, "after").Result}
		require.Equal(t, []string{"1", "2", "3"}, []string{string(results[0].Response), string(results[1].Response), string(results[2].Response)})
		c.AwaitApplied("in the log", "before", "after")
	})
}

func TestContextEndsAfterAcceptance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		for _, id := range c.Others(leader) {
			c.Disk(id).Stall()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := c.Node(leader).Propose(ctx, []byte("accepted"))
		unknown := fixture.RequireUnknown(t, err)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, c.Status(leader).LastIndex, unknown.Index)
		require.Equal(t, c.Status(leader).Term, unknown.Term)
		for _, id := range c.Others(leader) {
			c.Disk(id).Resume()
		}
		c.AwaitApplied("accepted")
		require.Equal(t, unknown.Index, c.Status(leader).AppliedIndex)
	})
}

func TestCausesOfContextsDoNotChangeTheClass(t *testing.T) {
	t.Parallel()
	causes := map[string]error{
		"unknown":  &raft.OutcomeUnknownError{Index: 1, Cause: context.Canceled},
		"refused":  fmt.Errorf("another call: %w", raft.ErrStopped),
		"applied":  &raft.ApplyError{Index: 1, Err: errors.New("what another command led to")},
		"anything": errors.New("the caller has changed its mind"),
	}
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.MaxUnappliedBytes = 1 }})
				leader := c.Leader()
				for _, id := range c.Others(leader) {
					c.Disk(id).Stall()
				}
				ctx, cancel := context.WithCancelCause(t.Context())
				accepted := c.ProposeLater(ctx, leader, "accepted")
				synctest.Wait()
				queued := c.ProposeLater(ctx, leader, "queued")
				synctest.Wait()
				cancel(cause)
				for _, err := range []error{fixture.Receive(t, accepted, "its outcome").Err, fixture.Receive(t, queued, "its outcome").Err} {
					require.ErrorIs(t, err, context.Canceled)
					require.ErrorContains(t, err, cause.Error())
					require.NotEqual(t, errors.Is(err, raft.ErrNotAccepted), errors.Is(err, raft.ErrOutcomeUnknown), "%v", err)
					var apply *raft.ApplyError
					require.False(t, errors.As(err, &apply), "%v", err)
					require.NotEqual(t, raft.CodeApply, raft.CodeOf(err))
				}
			})
		})
	}
}

func TestCommandMayBeReusedAfterTheCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		var want []string
		buffer := make([]byte, 8)
		for i := range 100 {
			copy(buffer, fmt.Appendf(nil, "%08d", i))
			want = append(want, string(buffer))
			if i%2 == 0 {
				_, err := c.Node(leader).Propose(t.Context(), buffer)
				require.NoError(t, err)
			} else {
				c.Node(leader).ProposeAsync(buffer, nil)
			}
			clear(buffer)
		}
		c.AwaitApplied(want...)
	})
}

func TestNoErrorIsOfBothClasses(t *testing.T) {
	base := []error{
		raft.ErrNotAccepted, raft.ErrNotLeader, raft.ErrOverloaded, raft.ErrTooLarge, raft.ErrStopped, raft.ErrUnreachable,
		raft.ErrOutcomeUnknown, context.Canceled, fixture.ErrDisk, raft.ErrConfig, raft.ErrUnsupported, nil,
		&raft.NotLeaderError{Leader: "a", Address: "there"},
		&raft.RemoteError{Peer: "b", Code: raft.CodeOverloaded}, &raft.RemoteError{Peer: "b", Code: raft.CodeOutcomeUnknown},
	}
	refused := base[:6]
	for _, err := range append(refused[:6:6], base[12], base[13]) {
		fixture.RequireRefused(t, err)
	}
	for _, cause := range base {
		causes := []error{cause, fmt.Errorf("wrapped: %w", cause), errors.Join(cause, fixture.ErrDisk), &raft.OutcomeUnknownError{Cause: cause},
			&raft.ApplyError{Err: cause}}
		for _, cause := range causes {
			fixture.RequireUnknown(t, &raft.OutcomeUnknownError{Index: 1, Term: 2, Cause: cause})
			fixture.RequireUnknown(t, fmt.Errorf("on the way: %w", &raft.OutcomeUnknownError{Cause: cause}))
			applied := &raft.ApplyError{Index: 1, Err: cause}
			require.NotErrorIs(t, applied, raft.ErrNotAccepted, "%v", cause)
			require.NotErrorIs(t, applied, raft.ErrOutcomeUnknown, "%v", cause)
			require.NotEmpty(t, applied.Error())
		}
	}
	for code := raft.CodeOK; code <= raft.CodeInvalidMessage; code++ {
		err := &raft.RemoteError{Peer: "b", Code: code, Message: "no"}
		require.False(t, errors.Is(err, raft.ErrNotAccepted) && errors.Is(err, raft.ErrOutcomeUnknown), "code %d", code)
	}
}
