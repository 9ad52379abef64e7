package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A gap that ended before the reset does not count. One that is open counts in full.
func TestOpenGapCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &balancer{last: time.Now().Add(-time.Hour)}
		b.acknowledge()
		time.Sleep(time.Second)
		b.resetGap()
		time.AfterFunc(time.Second, b.acknowledge)
		gap, err := b.awaitGap(t.Context())
		require.NoError(t, err)
		require.Equal(t, 2*time.Second, gap)
	})
}

func TestFailoverAwaitsLatestLeaderAndCatchingUp(t *testing.T) {
	output := make(chan nodeLine, 5)
	output <- nodeLine{node: 0, what: lineServes}
	output <- nodeLine{node: 1, what: lineLeads}
	output <- nodeLine{node: 2, what: lineCaughtUp}
	output <- nodeLine{node: 0, what: lineServes}
	output <- nodeLine{node: 1, what: lineServes}
	leader, err := awaitService(t.Context(), output, true)
	require.NoError(t, err)
	require.Equal(t, 1, leader)
}

func TestOutageAddsUpTheGaps(t *testing.T) {
	began, output := time.Now(), make(chan nodeLine, 100)
	for _, at := range []time.Duration{10, 510, 520, 720} {
		output <- nodeLine{what: lineWrote, at: began.Add(at * time.Millisecond)}
	}
	for at := 770 * time.Millisecond; at < 5*time.Second; at += 50 * time.Millisecond {
		output <- nodeLine{what: lineWrote, at: began.Add(at)}
	}
	total, err := outageAfter(began, time.Minute, output, nil)
	require.NoError(t, err)
	require.Equal(t, 700*time.Millisecond, total)
}
