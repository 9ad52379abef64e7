package host

import (
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/replica"
)

// One durable state that is ahead of its log proves that the host's directory is an older copy, see older_copy.go. So the
// replicas that a host finds at its start take no request, and do not campaign, until each has been started or has failed.
// They do not wait for ever for an application that does not return from Open.

// stateCheck is that wait. The host's mu guards it.
type stateCheck struct {
	left  int           // replicas that have not been started yet; 0: the wait is over
	until time.Duration // it ends then, unless another one is started
}

// checkStates returns an error while the wait lasts.
func (h *Host) checkStates() error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.check.left == 0 {
		return nil
	}
	return fmt.Errorf("it has yet to compare the states of %d replicas with its log", h.check.left)
}

// noteChecked records that the start of a tenant can prove nothing more. The host's mu is held.
func (t *Tenant) noteChecked() {
	h := t.host
	if t.isAsked() || t.state != opening || t.replica != nil || h.check.left == 0 {
		return
	}
	h.check = stateCheck{h.check.left - 1, h.env.Now() + patientTimeouts*h.settings.ElectionTimeout}
	if h.check.left == 0 {
		h.endStateCheck()
	}
}

// advanceStateCheck ends the wait if it has got no further for long, and returns when it must be called again.
func (h *Host) advanceStateCheck() (alarm time.Duration) {
	if h.checkStates() == nil {
		return replica.NoAlarm
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.env.Now() < h.check.until {
		return h.check.until
	}
	h.endStateCheck()
	return replica.NoAlarm
}

// endStateCheck lets the replicas serve that have waited. mu is held.
func (h *Host) endStateCheck() {
	h.check.left = 0
	for _, group := range proto.SortedKeys(h.tenants) {
		if t := h.tenants[group]; t.state == opening && t.replica != nil {
			t.replica.ReportHost(finding.OlderCopy.If(t.outdatedError() != nil))
			t.serve()
		}
	}
}

// serveOrWait is for a tenant whose replica has just been started. The host's mu is held.
func (t *Tenant) serveOrWait() {
	if found := finding.Unchecked.If(t.hasData && t.host.check.left > 0); found.Bars(finding.Votes) {
		t.replica.ReportHost(found)
	} else {
		t.serve()
	}
}

func (t *Tenant) serve() {
	t.state = serving
	t.passOnHolders()
}
