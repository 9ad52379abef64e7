package core

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// §3.4: waits are drawn at random from all of [T, 2T). They are uniform with more than three voters, and short
// ones are likelier otherwise.
func TestPaperElectionWaitsAreSpreadOut(t *testing.T) {
	const electionTimeout = 500 * time.Millisecond
	const draws, parts = 4000, 5
	even := func(x float64) float64 { return x } // the share of waits below (1+x)T
	short := func(x float64) float64 { return math.Cbrt(x * x) }
	joint := func(incoming, outgoing string) proto.Configuration {
		ids := func(names string) (ids []proto.NodeID) {
			for name := range strings.FieldsSeq(names) {
				ids = append(ids, proto.NodeID(name))
			}
			return ids
		}
		return proto.Configuration{Incoming: ids(incoming), Outgoing: ids(outgoing)}
	}
	for _, c := range []struct {
		proto.Configuration
		below func(x float64) float64
	}{
		{joint("a b", ""), short},
		{joint("a b c", ""), short},
		{joint("a b c", "a b"), short},
		{joint("a b c d", ""), even},
		{joint("a b d", "a b c"), even}, // four voters in all
		{joint("a b c d e", ""), even},
	} {
		node := &Core{settings: Settings{ElectionTimeout: electionTimeout}, configuration: c.Configuration, random: *rand.NewPCG(1, 2)}
		var count [parts]int
		for range draws {
			w := node.drawElectionWait()
			require.True(t, w >= electionTimeout && w < 2*electionTimeout, "wait of %v", w)

			count[int((w-electionTimeout)*parts/electionTimeout)]++
		}
		for i, n := range count {
			expected := draws * (c.below(float64(i+1)/parts) - c.below(float64(i)/parts))
			require.InEpsilon(t, expected, n, 0.15, "%v: part %d of %d", c.Configuration, i, parts)
		}
	}
}
