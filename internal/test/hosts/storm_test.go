package hosts_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

var idleGroups = flag.Int("idle-groups", 4, "how many groups without callers TestAllGroupsSettleAfterAnElectionStorm adds")

// The link of one host after another fails. It returns before, during or after the elections that this causes.
func TestAllGroupsSettleAfterAnElectionStorm(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(testenv.Size(3, 80))
		all := slices.Clone(groups)
		for range *idleGroups {
			group := raft.GroupID(len(all) + 1)
			all = append(all, group)
			f.createOnAll(group, abc...)
		}
		for _, group := range all {
			f.leader(group)
		}
		before := f.terms(all)
		f.slowDisks(3 * time.Millisecond)
		storm, end := context.WithCancel(t.Context())
		acknowledged := make([][]string, len(groups))
		var load sync.WaitGroup
		for i, group := range groups {
			load.Go(func() { acknowledged[i] = f.writeUntil(storm, group) })
		}
		for _, outage := range []time.Duration{electionTimeout / 2, 3 * electionTimeout, 3 * electionTimeout / 2} {
			for _, id := range abc {
				f.network.Isolate(id)
				time.Sleep(outage)
				f.network.Heal()
				time.Sleep(2 * heartbeat)
			}
		}
		end()
		load.Wait()

		time.Sleep(6 * electionTimeout)
		for _, group := range all {
			require.NotEmpty(t, f.leaderNow(group), "group %d", group)
		}
		settled := f.terms(all)
		for i, group := range all {
			require.Greater(t, settled[i], before[i], "group %d has had an election", group)
		}
		for i, group := range groups {
			require.NotEmpty(t, acknowledged[i])
			f.propose(group, "after")
		}
		time.Sleep(4 * electionTimeout)
		for i, group := range groups {
			kept := slices.DeleteFunc(f.awaitEqual(group, abc...), func(command string) bool { return !slices.Contains(acknowledged[i], command) })
			require.Equal(t, acknowledged[i], kept, "group %d", group)
		}
		require.Equal(t, settled, f.terms(all))
	})
}

// writeUntil proposes at each host in turn until ctx ends, so also at leaders that are cut off.
func (f *fleet) writeUntil(ctx context.Context, group raft.GroupID) (acknowledged []string) {
	for i := 0; ctx.Err() == nil; i++ {
		command := fmt.Sprint(i, " of ", group)
		call, cancel := context.WithTimeout(ctx, heartbeat)
		if _, err := f.node(abc[i%3], group).Propose(call, []byte(command)); err == nil {
			acknowledged = append(acknowledged, command)
		}
		<-call.Done()
		cancel()
	}
	return acknowledged
}
