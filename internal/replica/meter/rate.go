package meter

import (
	"math"
	"time"
)

// rateSpan is the time in which the weight of an event falls to 1/e.
const rateSpan = 10 * time.Second

// Rate is a moving average of events per second. It fades without any call. It is not safe for concurrent use.
type Rate struct {
	perSecond float64
	at        time.Duration
}

// Add counts events that have just happened.
func (r *Rate) Add(now time.Duration, events uint64) {
	r.perSecond, r.at = r.PerSecond(now)+float64(events)/rateSpan.Seconds(), now
}

// PerSecond returns the average at a time.
func (r *Rate) PerSecond(now time.Duration) float64 {
	return r.perSecond * math.Exp(-float64(max(0, now-r.at))/float64(rateSpan))
}
