package calls_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/fixture"
)

// Commands that are forwarded at the same time share a call.

// listing is a cluster in which b forwards to a. It records the calls, and takes callTime to deliver each.
type listing struct {
	*fixture.Cluster

	mu      sync.Mutex
	lists   []int // how many commands each had
	largest int   // payload of a call or a response
	fault   func(ctx context.Context, request *raft.ForwardRequest) error
}

const callTime = 10 * time.Millisecond

type listingTransport struct {
	raft.Transport
	*listing
}

func (t listingTransport) CallForward(ctx context.Context, to raft.NodeID, request *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	if _, isCall := fixture.ForwardedCallIn(request); !isCall {
		return t.Transport.CallForward(ctx, to, request)
	}
	t.mu.Lock()
	if isList(request) {
		t.lists = append(t.lists, proto.CountListed(request.Payload))
	}
	fault := t.fault
	t.mu.Unlock()
	err := fixture.Sleep(ctx, callTime)
	if err == nil && fault != nil {
		err = fault(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	response, err := t.Transport.CallForward(ctx, to, request)
	if err == nil {
		t.mu.Lock()
		t.largest = max(t.largest, len(request.Payload), len(response.Payload))
		t.mu.Unlock()
	}
	return response, err
}

func isList(r *raft.ForwardRequest) bool {
	return r.Kind == raft.ForwardCommands
}

func withListing(t *testing.T, options fixture.Options, test func(*testing.T, *listing)) {
	synctest.Test(t, func(t *testing.T) {
		l := new(listing)
		options.Configure = fixture.ForwardingAll
		options.Transport = func(inner raft.Transport) raft.Transport { return listingTransport{inner, l} }
		l.Cluster = fixture.StartCluster(t, 3, options)
		l.MakeLeader("a")
		test(t, l)
	})
}

func (l *listing) setFault(fault func(context.Context, *raft.ForwardRequest) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fault = fault
}

func (l *listing) takeLists() (lists []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lists, l.lists = l.lists, nil
	return lists
}

// holdBack makes the next commands of b gather until the clock advances, because two calls are unanswered.
func (l *listing) holdBack() {
	time.Sleep(10 * callTime)
	for range 2 {
		go l.Node("b").CloseSession(l.T.Context(), 1)
		synctest.Wait()
	}
}

// proposeTogether proposes the commands "prefix0" and so on at once.
func (l *listing) proposeTogether(ctx context.Context, prefix string, n int) (outcomes []<-chan fixture.Outcome) {
	l.holdBack()
	for i := range n {
		outcomes = append(outcomes, l.ProposeLater(ctx, "b", fmt.Sprint(prefix, i)))
	}
	return outcomes
}

// requireDone requires that each command of proposeTogether has succeeded with its own response, and was applied once.
func (l *listing) requireDone(prefix string, outcomes []<-chan fixture.Outcome) {
	for i, outcome := range outcomes {
		o := <-outcome
		require.NoError(l.T, o.Err)
		position, err := strconv.Atoi(string(o.Result.Response))
		require.NoError(l.T, err)
		require.Equal(l.T, fmt.Sprint(prefix, i), l.Applied("b")[position-1])
	}
	applied := 0
	for _, command := range l.AwaitEqual() {
		applied += int(proto.BoolToUint(strings.HasPrefix(command, prefix)))
	}
	require.Equal(l.T, len(outcomes), applied)
}

func TestListsHaveBounds(t *testing.T) {
	t.Parallel()
	withListing(t, fixture.Options{}, func(t *testing.T, l *listing) {
		l.requireDone("many", l.proposeTogether(t.Context(), "many", proto.MaxListedCommands+10))
		require.ElementsMatch(t, []int{proto.MaxListedCommands, 10}, l.takeLists())

		large := strings.Repeat("x", proto.MaxListedBytes/4)
		l.requireDone(large, l.proposeTogether(t.Context(), large, 5))
		require.ElementsMatch(t, []int{3, 2}, l.takeLists())
	})
}

func TestEachCommandOfAListHasItsOwnOutcome(t *testing.T) {
	t.Parallel()
	errNo := errors.New("no")
	options := fixture.Options{
		Each: func(id raft.NodeID, config *raft.Config) {
			config.ApplyErrors = []error{errNo}
			if id == "a" {
				config.MaxCommandBytes = 100
			}
		},
		Machine: fixture.Recorders(func(command string) error {
			if command == "no" {
				return fmt.Errorf("just %w", errNo)
			}
			return nil
		}),
	}
	withListing(t, options, func(t *testing.T, l *listing) {
		ctx, session, numbered, closed := t.Context(), l.Session("b"), l.Session("b"), l.Session("b")
		require.NoError(t, closed.Close(ctx))
		first, err := l.ProposeNth("b", numbered, 1, "twice")
		require.NoError(t, err)

		tooLarge := strings.Repeat("x", 101)
		plain := l.proposeTogether(ctx, "plain", 2)
		refused, large := l.ProposeLater(ctx, "b", "no"), l.ProposeLater(ctx, "b", tooLarge)
		inSession := map[string]<-chan fixture.Outcome{"expired": fixture.InSession(ctx, closed, "expired")}
		for _, command := range []string{"once", "no", tooLarge} {
			inSession[command] = fixture.InSession(ctx, session, command)
		}
		again, err := l.Node("b").ProposeInSession(ctx, raft.SessionPlace{Session: numbered.ID(), Sequence: 1, FirstAwaited: 1}, []byte("twice"))
		require.NoError(t, err)
		require.Equal(t, first, again)

		l.requireDone("plain", plain)
		require.NoError(t, (<-inSession["once"]).Err)
		require.ErrorIs(t, (<-inSession["expired"]).Err, raft.ErrSessionExpired)
		for _, o := range []fixture.Outcome{<-refused, <-inSession["no"]} {
			var refusal *raft.ApplyError
			require.ErrorAs(t, o.Err, &refusal)
			require.ErrorIs(t, o.Err, errNo)
			require.Equal(t, o.Result.Index, refusal.Index)
		}
		for _, o := range []fixture.Outcome{<-large, <-inSession[tooLarge]} {
			fixture.RequireRefused(t, o.Err)
			require.ErrorIs(t, o.Err, raft.ErrTooLarge)
		}
		require.ElementsMatch(t, []int{4, 5}, l.takeLists(), "attempts in sessions have another limit on time")
	})
}

func TestEachCommandOfAListHasItsOwnDeadline(t *testing.T) {
	t.Parallel()
	const answerTime = 20 * electionTimeout // longer than a caller without a deadline waits
	withListing(t, fixture.Options{Machine: func(id raft.NodeID) raft.StateMachine {
		return &fixture.Recorder{Before: func(command string) error {
			if id == "b" && command == "medium" {
				time.Sleep(answerTime)
			}
			return nil
		}}
	}}, func(t *testing.T, l *listing) {
		l.setFault(func(ctx context.Context, r *raft.ForwardRequest) error {
			if !isList(r) {
				return nil
			}
			return fixture.Sleep(ctx, answerTime)
		})
		propose := func(command string, timeout time.Duration) <-chan fixture.Outcome {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			t.Cleanup(cancel)
			return l.ProposeLater(ctx, "b", command)
		}
		without := l.proposeTogether(t.Context(), "without", 2)
		began := time.Now()
		unsent, short := propose("unsent", time.Microsecond), propose("short", electionTimeout)
		medium, long := propose("medium", answerTime*3/2), propose("long", 3*answerTime)

		fixture.RequireRefused(t, (<-unsent).Err)
		err := (<-short).Err
		require.Zero(t, fixture.RequireUnknown(t, err).Index)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, electionTimeout, time.Since(began))
		for _, outcome := range without {
			fixture.RequireUnknown(t, (<-outcome).Err)
			require.InDelta(t, 10*electionTimeout, time.Since(began), float64(2*callTime))
		}
		unknown := fixture.RequireUnknown(t, (<-medium).Err)
		require.Equal(t, answerTime*3/2, time.Since(began))
		committed, err := l.Node("a").Resolve(t.Context(), unknown.Index, unknown.Term)
		require.NoError(t, err, "the leader has answered")
		require.True(t, committed)
		require.NoError(t, (<-long).Err)
		require.ElementsMatch(t, []string{"short", "medium", "long"}, l.Applied("b"))
		require.ElementsMatch(t, []int{2, 3}, l.takeLists())
	})
}

// Callers that share a context wait together, so the others must not wait for the first.
func TestLostListHoldsUpNoOtherAndEndsWithItsCallers(t *testing.T) {
	t.Parallel()
	withListing(t, fixture.Options{}, func(t *testing.T, l *listing) {
		var underWay atomic.Int64
		l.setFault(func(ctx context.Context, r *raft.ForwardRequest) error {
			if !bytes.Contains(r.Payload, []byte("lost")) {
				return nil
			}
			underWay.Add(1)
			defer underWay.Add(-1)
			return fixture.Sleep(ctx, time.Hour)
		})
		session := l.Session("b")
		shared, cancelShared := context.WithCancel(t.Context())
		own, cancelOwn := context.WithCancel(t.Context())
		l.holdBack()
		var lost, beside []<-chan fixture.Outcome
		for range 10 { // the first batches have room for few
			lost = append(lost, l.ProposeLater(shared, "b", "lost"))
			synctest.Wait()
			beside = append(beside, fixture.InSession(shared, session, "beside"))
			synctest.Wait()
		}
		lostToo := l.ProposeLater(own, "b", "lost too")
		began := time.Now()
		for _, outcome := range beside {
			require.NoError(t, (<-outcome).Err)
		}
		l.requireDone("later", l.proposeTogether(t.Context(), "later", 3))
		require.Less(t, time.Since(began), electionTimeout)

		cancelShared()
		for _, outcome := range lost {
			fixture.RequireUnknown(t, (<-outcome).Err)
		}
		synctest.Wait()
		require.EqualValues(t, 1, underWay.Load(), "one caller still waits")
		cancelOwn()
		fixture.RequireUnknown(t, (<-lostToo).Err)
		synctest.Wait()
		require.Zero(t, underWay.Load())
	})
}

func TestListWithAnUnknownOutcomeIsNotSentAgain(t *testing.T) {
	t.Parallel()
	withListing(t, fixture.Options{}, func(t *testing.T, l *listing) {
		l.setFault(func(ctx context.Context, r *raft.ForwardRequest) error {
			if !isList(r) {
				return nil
			}
			_, err := l.Node("a").HandleForward(ctx, r)
			return errors.Join(err, raft.ErrUnsupported) // as if the response could not be read
		})
		for _, outcome := range l.proposeTogether(t.Context(), "x", 2) {
			fixture.RequireUnknown(t, (<-outcome).Err)
		}
		require.ElementsMatch(t, []string{"x0", "x1"}, l.AwaitEqual())
	})
}

// A transport may end the context of its handler with that of the call, as one on gRPC does.
func TestListLeavesTheQueueOfTheLeaderWithItsContext(t *testing.T) {
	t.Parallel()
	withListing(t, fixture.Options{Machine: fixture.SlowOn("a", electionTimeout/2), Each: func(_ raft.NodeID, config *raft.Config) {
		config.MaxCommandBytes, config.MaxUnappliedBytes = 1000, 1000
	}}, func(t *testing.T, l *listing) {
		l.setFault(func(ctx context.Context, r *raft.ForwardRequest) error {
			if !isList(r) {
				return nil
			}
			_, err := l.Node("a").HandleForward(ctx, r)
			return errors.Join(err, ctx.Err())
		})
		large := "command" + strings.Repeat("x", 990)
		l.Node("a").ProposeAsync([]byte(large), nil)
		ctx, cancel := context.WithTimeout(t.Context(), 15*callTime)
		defer cancel()
		for _, outcome := range l.proposeTogether(ctx, "late", 5) {
			fixture.RequireUnknown(t, (<-outcome).Err)
		}
		require.Equal(t, []int{5}, l.takeLists())
		l.Propose("a", "after")
		l.AwaitApplied(large, "after")
	})
}

func TestCallbacksOfForwardedCommandsEndWithTheNode(t *testing.T) {
	t.Parallel()
	withListing(t, fixture.Options{}, func(t *testing.T, l *listing) {
		l.holdBack()
		ended := 0
		done := func(raft.Result, error) {
			time.Sleep(time.Microsecond) // so Stop would return first, unless it waits
			ended++
		}
		l.Node("b").ProposeAsync(make([]byte, 2<<20), done) // refused, so its callback runs during Stop
		for range 99 {
			l.Node("b").ProposeAsync([]byte("x"), done)
		}
		l.Stop("b")
		require.Equal(t, 100, ended)
	})
}

// repeater responds with many copies of each command, and has the command as its value.
type repeater struct {
	fixture.Counter
	copies int
}

func (r *repeater) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	for i, c := range commands {
		results[i].Response, results[i].Value = bytes.Repeat(c.Data, r.copies), string(c.Data)
	}
}

func TestLargeResponsesToAListComeInSeveralMessages(t *testing.T) {
	t.Parallel()
	const copies, commands = 20 << 10, 40
	options := fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return &repeater{copies: copies} }}
	options.Each = func(_ raft.NodeID, config *raft.Config) { config.MaxBatchBytes = 64 << 10 } // each response needs a message
	withListing(t, options, func(t *testing.T, l *listing) {
		var isOverloaded atomic.Bool
		isOverloaded.Store(true)
		l.setFault(func(_ context.Context, r *raft.ForwardRequest) error {
			switch {
			case r.Kind != raft.ForwardOutcomes:
				return nil
			case bytes.Contains(r.Payload, []byte("r7r7")):
				return raft.ErrTooLarge
			case isOverloaded.Swap(false):
				return &raft.RemoteError{Peer: "b", Code: raft.CodeOf(raft.ErrOverloaded)}
			default:
				return nil
			}
		})
		outcomes := l.proposeTogether(t.Context(), "r", commands)
		began := time.Now()
		for i, outcome := range outcomes {
			o, command := <-outcome, fmt.Sprint("r", i)
			if i == 7 {
				fixture.RequireUnknown(t, o.Err)
				continue
			}
			require.NoError(t, o.Err)
			require.True(t, strings.Repeat(command, copies) == string(o.Result.Response), command)
			require.Equal(t, command, o.Result.Value)
		}
		require.Less(t, time.Since(began), commands/2*callTime, "the messages do not wait for each other")
		require.Equal(t, []int{commands}, l.takeLists())
		require.Less(t, l.largest, 64<<10)
	})
}

func TestListLargerThanTheQueueOfTheLeader(t *testing.T) {
	t.Parallel()
	withListing(t, fixture.Options{Machine: fixture.SlowOn("a", time.Millisecond), Each: func(id raft.NodeID, config *raft.Config) {
		if id == "a" {
			config.MaxCommandBytes, config.MaxPendingBytes, config.MaxUnappliedBytes = 100, 1000, 1000
		}
	}}, func(t *testing.T, l *listing) {
		outcomes := l.proposeTogether(t.Context(), "command", 100)
		for range 100 {
			time.Sleep(time.Millisecond)
			require.LessOrEqual(t, l.Node("a").Metrics().ProposalsPending, 3*1000/64)
		}
		l.requireDone("command", outcomes)
		require.Equal(t, []int{100}, l.takeLists())
	})
}

func TestMalformedListsAreRefused(t *testing.T) {
	t.Parallel()
	withListing(t, fixture.Options{}, func(t *testing.T, l *listing) {
		listOf := func(count int, kind raft.EntryKind) []byte {
			entries := proto.AppendEntry(proto.AppendEntry(nil, raft.EntryCommand, []byte("x")), kind, []byte("y"))
			return append(proto.BeginCommandList(1, count, len(entries)), entries...)
		}
		headers := make(chan raft.Header, 1)
		l.setFault(func(_ context.Context, r *raft.ForwardRequest) error {
			headers <- r.Header
			return nil
		})
		l.Propose("b", "only")
		header, a := <-headers, l.Node("a")
		for name, payload := range map[string][]byte{
			"empty": nil, "too few": listOf(3, raft.EntryCommand), "too many": listOf(1, raft.EntryCommand),
			"another kind": listOf(2, raft.EntryOpenSession),
		} {
			response, err := a.HandleForward(t.Context(), &raft.ForwardRequest{Header: header, Kind: raft.ForwardCommands, Payload: payload})
			require.NoError(t, err, name)
			require.Equal(t, raft.CodeOf(raft.ErrInvalidMessage), response.Code, name)
		}
		_, err := a.HandleForward(t.Context(), &raft.ForwardRequest{Header: header, Kind: raft.ForwardOutcomes})
		require.ErrorIs(t, err, raft.ErrInvalidMessage)
		_, err = a.HandleForward(t.Context(), &raft.ForwardRequest{Header: header, Kind: raft.ForwardOutcomes, Payload: new(proto.OutcomeList).Marshal()})
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		l.AwaitApplied("only")
	})
}
