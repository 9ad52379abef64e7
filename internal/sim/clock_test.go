package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Under any faults within the bound, no clock measures a whole election timeout while another measures less than a
// lease, which is a tenth shorter.
func TestClocksStayWithinTheirBound(t *testing.T) {
	const timeout = 500 * time.Millisecond
	bound := Bound{Rate: 0.1 / 4, Leap: timeout / 50, Rest: 2 * timeout}
	w := NewWorld(1)
	random := w.Random("test")
	var clocks [3]*Clock
	for i := range clocks {
		clocks[i] = w.NewClock(time.Duration(i)*time.Hour, 1)
		clocks[i].Bound = bound
	}
	type moment [3]time.Duration
	var past []moment
	for range 5000 {
		w.RunUntil(w.Now()+time.Duration(random.Int64N(int64(20*time.Millisecond))), func() bool { return false })
		switch c := clocks[random.IntN(3)]; random.IntN(3) {
		case 0:
			c.drift(random.Float64())
		case 1:
			c.leap(random.Float64())
		case 2:
			c.pause(random.IntN(2) == 0)
		}
		now := moment{clocks[0].Now(), clocks[1].Now(), clocks[2].Now()}
		past = append(past, now)
		for _, then := range past[max(0, len(past)-100):] {
			for i := range now {
				for j := range now {
					isLease, isTimeout := now[i]-then[i] < timeout*9/10, now[j]-then[j] >= timeout
					if isLease && isTimeout {
						t.Fatalf("%v and then %v", then, now)
					}
				}
			}
		}
	}
}

// The clocks of a world never go back, whatever happens to them.
func TestClockNeverGoesBack(t *testing.T) {
	w := NewWorld(1)
	c := w.NewClock(time.Hour, 1.5)
	random := w.Random("test")
	was := c.Now()
	for range 1000 {
		w.RunUntil(w.Now()+time.Duration(random.Int64N(int64(time.Second))), func() bool { return false })
		switch random.IntN(5) {
		case 0:
			c.SetRate(0.5 + random.Float64())
		case 1:
			c.Hold(random.IntN(2) == 0)
		case 2:
			c.Leap(time.Second)
		}
		require.GreaterOrEqual(t, c.Now(), was)
		was = c.Now()
	}
	c.Hold(false)
	c.SetRate(2)
	require.InDelta(t, time.Second, c.Until(c.Now()+2*time.Second), 10)
}
