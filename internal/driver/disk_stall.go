package driver

import (
	"fmt"
	"time"
)

func (d *Driver) diskHangs(now, limit time.Duration) bool {
	c := d.core
	return (c.IsWriting() || d.host.Stall > 0) && d.diskWait(now) >= limit
}

// diskWait returns how long the write under way has taken. On a host it may be that of another group.
func (d *Driver) diskWait(now time.Duration) time.Duration {
	c := d.core
	if c.IsWriting() {
		return max(now-c.WritingSince(), d.host.Stall)
	}
	return d.host.Stall
}

func (d *Driver) describeStall(now time.Duration) string {
	return fmt.Sprintf("the disk has not answered for %v", d.diskWait(now))
}
