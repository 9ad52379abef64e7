package process

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// DurationFlag names the flag that makes [Inflict] go on for longer.
const DurationFlag = "kill-for"

var duration = flag.Duration(DurationFlag, 0, "how long a test harms real processes at least; it has each of its faults once in any case")

// Fault is something that happens to processes under load.
type Fault struct {
	Name   string
	Weight int // how often it is drawn, compared with the others
	Do     func()
}

// Inflict has each fault once, in order, and then random ones until the time of -kill-for is over. After each it calls
// settle, which can also ask for more. It ends a test that has failed.
func Inflict(t testing.TB, faults []Fault, settle func() (wantsMore bool)) {
	t.Helper()
	var lots []int
	for i, fault := range faults {
		lots = append(lots, slices.Repeat([]int{i}, fault.Weight)...)
	}
	counts, began, current := make([]int, len(faults)), time.Now(), 0
	defer func() {
		var had []string
		for i, fault := range faults {
			had = append(had, fmt.Sprintf("%s: %d", fault.Name, counts[i]))
		}
		t.Logf("faults in %.1f s, ending with %q: %s", time.Since(began).Seconds(), faults[current].Name, strings.Join(had, ", "))
	}()
	for round, wantsMore := 0, false; round < len(faults) || wantsMore || time.Since(began) < *duration; round++ {
		current = round
		if round >= len(faults) {
			current = lots[rand.IntN(len(lots))]
		}
		counts[current]++
		faults[current].Do()
		wantsMore = settle()
		if t.Failed() {
			t.FailNow()
		}
	}
}
