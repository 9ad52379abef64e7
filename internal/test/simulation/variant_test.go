package simulation

import (
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/raft/raft/internal/sim"
)

var (
	faultsFlag  = flag.String("sim.faults", "all", "the `numbers` of the faults to keep in the run of -sim.seed, such as 3,7,12; or all, or none")
	untilFlag   = flag.Duration("sim.until", 0, "when its faults end; 0: as drawn from the seed")
	clientsFlag = flag.Int("sim.clients", 0, "how many clients it has; 0: as drawn from the seed")
)

// workload is a kind of run.
type workload struct {
	test    string                                       // that makes such runs
	newRun  func(seed uint64, plan sim.Plan) *simulation // draws the plan if that is nil
	shareOf func(shares) percent
}

var (
	plainNodes = &workload{"TestSimulation", newSimulation, func(s shares) percent { return s.nodes }}
	wholeHosts = &workload{"TestHostSimulation", newHostRun, func(s shares) percent { return s.hosts }}
)

// variant is the run of a seed, possibly with fewer faults or clients.
type variant struct {
	*workload
	seed    uint64
	plan    sim.Plan
	until   time.Duration // when the faults end
	clients int
}

// fullVariant returns the run of a seed with nothing removed.
func (w *workload) fullVariant(seed uint64) variant {
	s := w.newRun(seed, nil)
	return variant{w, seed, s.plan, s.settings.faultPhase, s.settings.clients}
}

// parseVariant returns the variant that the flags describe.
func (w *workload) parseVariant(seed uint64, faults string, until time.Duration, clients int) (variant, error) {
	v := w.fullVariant(seed)
	if until > 0 {
		v.until = until
	}
	if clients > 0 {
		v.clients = clients
	}
	if faults == "all" {
		return v, nil
	}
	all := v.plan
	v.plan = nil
	if faults == "none" {
		return v, nil
	}
	for word := range strings.SplitSeq(faults, ",") {
		number, err := strconv.Atoi(word)
		if err != nil || number < 1 || number > len(all) {
			return v, fmt.Errorf("-sim.faults=%s: %q is not a number from 1 to %d", faults, word, len(all))
		}
		v.plan = append(v.plan, all[number-1])
	}
	return v, nil
}

// command returns the shell command that replays the variant.
func (v variant) command() string {
	own := v.fullVariant(v.seed)
	words := []string{fmt.Sprintf("go test -run '%s$' -v ./internal/test/simulation -sim.seed=%d", v.test, v.seed)}
	if len(v.plan) < len(own.plan) {
		words = append(words, "-sim.faults="+v.faults())
	}
	if v.until != own.until {
		words = append(words, fmt.Sprintf("-sim.until=%v", v.until))
	}
	if v.clients != own.clients {
		words = append(words, fmt.Sprintf("-sim.clients=%d", v.clients))
	}
	if v.workload == plainNodes {
		words = append(words, "-sim.trace=run.html")
	}
	return strings.Join(words, " ")
}

func (v variant) faults() string {
	if len(v.plan) == 0 {
		return "none"
	}
	var numbers []string
	for _, f := range v.plan {
		numbers = append(numbers, strconv.Itoa(f.Number))
	}
	return strings.Join(numbers, ",")
}

// newSimulation returns the variant, ready to run.
func (v variant) newSimulation() *simulation {
	plan := sim.Plan{}
	for _, f := range v.plan {
		if f.At < v.until { // a later fault would hit a cluster that must recover
			plan = append(plan, f)
		}
	}
	s := v.newRun(v.seed, plan)
	s.settings.faultPhase, s.settings.clients = v.until, v.clients
	return s
}
