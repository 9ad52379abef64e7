package simulation

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
)

// percent is a share of the runs of a sweep.
type percent float64

// shares has one for each kind of run.
type shares struct{ nodes, hosts percent }

// bounds returns the fewest and the most of so many runs that chance explains, if this is their true share.
func (p percent) bounds(runs int) (least, most float64) {
	mean := float64(p) / 100 * float64(runs)
	spread := 3*math.Sqrt(mean) + 2
	return mean - spread, mean + spread
}

// reportShares logs how often a sweep has tried each check and needed each excuse. It fails if that is too seldom or too often.
func (c *totals) reportShares(t assert.TestingT, logf func(string, ...any), w *workload, runs int) {
	share := func(event string) float64 { return 100 * float64(c.runs[event]) / float64(runs) }
	for _, check := range checks {
		if floor := w.shareOf(shares{check.nodes, check.hosts}); floor > 0 {
			logf("check  %6.2f %%, at least %4.1f %%: %s", share(check.event), floor, check.promise)
			least, _ := floor.bounds(runs)
			assert.GreaterOrEqual(t, float64(c.runs[check.event]), least, "too few of %d runs have tried that %s", runs, check.promise)
		}
	}
	for _, e := range excuses {
		logf("excuse %6.3f %%, at most %4.1f %%: %s", share(e.event()), w.shareOf(e.ceiling), e.name)
		_, most := w.shareOf(e.ceiling).bounds(runs)
		assert.LessOrEqual(t, float64(c.runs[e.event()]), most, "too many of %d runs have needed the excuse %q", runs, e.name)
	}
}

// complaints counts failed assertions.
type complaints int

func (c *complaints) Errorf(string, ...any) { *c++ }

func TestSweepFailsIfACheckIsRareOrAnExcuseIsCommon(t *testing.T) {
	const runs = 1000
	complaintsAfter := func(change func(runsWith map[string]int)) (count complaints) {
		total := &totals{runs: map[string]int{}}
		for _, check := range checks {
			total.runs[check.event] = runs
		}
		change(total.runs)
		total.reportShares(&count, func(string, ...any) {}, plainNodes, runs)
		return count
	}
	assert.Zero(t, complaintsAfter(func(map[string]int) {}))
	assert.EqualValues(t, 1, complaintsAfter(func(runsWith map[string]int) { runsWith[checks[0].event] = runs / 10 }))
	assert.EqualValues(t, 1, complaintsAfter(func(runsWith map[string]int) { runsWith[strayClock.event()] = runs / 2 }))
}
