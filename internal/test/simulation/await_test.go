package simulation

import (
	"slices"
	"time"
)

// grace looks for an excuse, once a check has not held in time. It returns how much longer the check may take, or 0 if there is none.
type grace func() time.Duration

// await runs the world until a condition holds or the run stops, and reports whether that was in time. Each grace helps once.
func (s *simulation) await(limit time.Duration, stop, holds func() bool, graces ...grace) bool {
	for end := s.world.Now() + limit; !stop() && !holds(); s.world.RunUntil(s.world.Now()+heartbeatInterval/2, stop) {
		if s.world.Now() < end {
			continue
		}
		var more time.Duration
		used := slices.IndexFunc(graces, func(g grace) bool {
			more = g()
			return more > 0
		})
		if used < 0 {
			return false
		}
		end, graces = s.world.Now()+more, slices.Concat(graces[:used], graces[used+1:])
	}
	return true
}
