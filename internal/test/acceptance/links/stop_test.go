package links_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// A leader without followers has nobody to hand over to, however long ago it has lost them.
func TestLeaderThatIsCutOffStopsSoon(t *testing.T) {
	for name, lose := range map[string]func(*site, raft.NodeID){
		"silent": func(s *site, id raft.NodeID) { s.setWires("a", id, testenv.Wire{IsCut: true}) },
		"killed": func(s *site, id raft.NodeID) { s.Kill(id) },
	} {
		for ago := time.Duration(0); ago <= 2*electionTimeout; ago += testenv.Size(230*time.Millisecond, 30*time.Millisecond) {
			t.Run(fmt.Sprint(name, " for ", ago), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					s := newSite(t, link{}, true, fixture.Options{})
					s.Start(s.IDs...)
					s.MakeLeader("a")
					time.Sleep(fixture.ConvergeTime)
					lose(s, "b")
					lose(s, "c")
					time.Sleep(ago)
					began := time.Now()
					s.Stop("a")
					require.LessOrEqual(t, time.Since(began), electionTimeout)
				})
			})
		}
	}
}
