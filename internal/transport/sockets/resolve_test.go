package sockets

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLookupOutlivesItsAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, answers := NewResolver(), make(chan []netip.Addr, 1)
		defer r.Close() // the bubble fails if a lookup is left
		r.lookupHost = func(ctx context.Context, _ string) ([]netip.Addr, error) {
			select {
			case found := <-answers:
				return found, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		attempt := func() []netip.Addr {
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			found, err := r.Lookup(ctx, "node")
			require.Equal(t, found == nil, err != nil)
			return found
		}
		first, moved := addressesOf("10.0.0.1"), addressesOf("10.0.0.2")
		require.Nil(t, attempt())
		time.Sleep(5 * time.Second)
		answers <- first
		synctest.Wait()
		require.Empty(t, answers, "the first lookup has gone on")
		require.Equal(t, first, attempt())
		time.Sleep(time.Minute)
		require.Equal(t, first, attempt(), "a failure does not erase it")
		time.Sleep(time.Minute)
		answers <- moved
		require.Equal(t, moved, attempt(), "a quick answer counts at once")
		require.Equal(t, moved, attempt())
	})
}

// The old address may belong to another machine by now, and the error must name the cause.
func TestWithdrawnNameHasNoAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, found := NewResolver(), addressesOf("10.0.0.1")
		defer r.Close()
		for _, answer := range []*net.DNSError{nil, {IsTemporary: true}, {IsNotFound: true, Err: "no such host"}, nil} {
			r.lookupHost = func(context.Context, string) ([]netip.Addr, error) {
				if answer != nil {
					return nil, answer
				}
				return found, nil
			}
			got, err := r.Lookup(t.Context(), "node")
			if answer != nil && answer.IsNotFound {
				require.ErrorContains(t, err, "no such host")
			} else {
				require.Equal(t, found, got)
			}
		}
	})
}
