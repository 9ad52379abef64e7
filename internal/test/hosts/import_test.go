package hosts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The command of the other group stands in the queue for 8 s.
func TestImportThatFillsTheLinksMovesNoLeader(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		f.sleepOn("a", groups)
		f.network.Delay("", "", 30*time.Millisecond, 30*time.Millisecond)
		f.network.Bandwidth("", "", 256<<10)
		time.Sleep(10 * electionTimeout)
		for range 64 {
			f.node("a", 2).ProposeAsync(make([]byte, 32<<10), func(_ raft.Result, err error) { assert.NoError(t, err) })
		}
		time.Sleep(electionTimeout / 5)
		_, err := f.node("a", 1).Propose(t.Context(), []byte("behind the import"))
		require.NoError(t, err)
		time.Sleep(4 * electionTimeout)
		require.Equal(t, 2, f.led(groups)["a"])
	})
}
