package replica

import (
	"time"

	"github.com/raft/raft/internal/driver"
)

// crowdLasts is how long a replica counts as crowded after a turn that served several commands or reads.
const crowdLasts = 10 * time.Millisecond

// crowd tells whether commands or reads come several at a time.
type crowd struct {
	until     time.Duration
	isPresent bool // at the last turn
}

func (c *crowd) observe(now time.Duration, w *driver.Work) {
	if task := w.Apply; w.Readers > 1 || task != nil && task.Last > task.First {
		c.until = now + crowdLasts
	}
	c.isPresent = now < c.until
}
