package simulation

import (
	"errors"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A host starts from an older copy of its directory. Until it notices that, nothing can keep it from breaking its
// promises, so the network drops all that it sends. Once it has noticed in one group, none of the copied replicas may
// vote or acknowledge, even after a restart.

// noticeTime is how long a host gets to notice an older copy. It cannot if its leaders have changed, and is then wiped.
const noticeTime = 4 * electionTimeout

// olderCopy is a start from an older copy, for as long as the host is not heard.
type olderCopy struct {
	mends     []func() // of its links
	noticedIn int      // the last process that has noticed; 0: none
}

// copyDirectory copies the directory of a host, and starts the host from that copy after a time. Its durable states go
// back with it, or stay ahead of their logs.
func (m *hostMachine) copyDirectory(after time.Duration, withStates bool) {
	if m.isSettled() {
		image := m.image()
		m.world.After(after, func() { m.startFromCopy(image, withStates) })
	}
}

// startFromCopy restarts a host from an older copy, once that lacks entries and its groups can spare the host.
func (m *hostMachine) startFromCopy(image directoryImage, withStates bool) {
	switch {
	case m.faultsOver:
		return
	case m.olderCopy != nil || !m.isSettled() || !m.hasOutgrown(image) || !m.mayWipe():
		m.world.After(heartbeatInterval, func() { m.startFromCopy(image, withStates) })
		return
	}
	present := m.image()
	m.wipe()
	m.mount(image)
	for i, n := range m.replicas {
		n.isOutdated, n.formerDisks = n.durable.Incarnation > 0, nil
		n.kept = image.replicas[i].kept
		if newer := present.replicas[i].kept; !withStates && newer != nil && newer.Index > n.last && !newer.isPartial && newer.Foreign == nil {
			n.kept = newer // only its own directory records that a state is partial
			m.world.Count("older copies with a state ahead of its log")
		}
	}
	started := new(olderCopy)
	for _, other := range m.machines {
		started.mends = append(started.mends, m.network.Cut(m.number, other.number))
	}
	m.olderCopy = started
	m.note("hosts started from an older copy", "")
	m.start()
	m.world.After(noticeTime, func() {
		if m.olderCopy == started {
			m.wipe()
			m.start()
		}
	})
}

// hasOutgrown reports whether the host has the replicas of an image, and more entries. No replica of the image may be able
// to commit alone.
func (m *hostMachine) hasOutgrown(image directoryImage) (hasMore bool) {
	if len(image.replicas) != len(m.replicas) {
		return false
	}
	for i, n := range m.replicas {
		was := &image.replicas[i]
		was.driver = nil // so that the configurations are those on the disk
		isAlone := func(one proto.Configuration) bool {
			return n.isQuorum(one, func(other *node) bool { return other == n })
		}
		isSame := was.durable.Incarnation == n.durable.Incarnation && was.durable.Fingerprint == n.durable.Fingerprint && was.hasTombstone == n.hasTombstone
		if !isSame || was.lastWriteUnknown || slices.ContainsFunc(was.configurations(), isAlone) {
			return false
		}
		hasMore = hasMore || n.last > was.last
	}
	return hasMore
}

// noteOlderCopy lets the host be heard again if a replica has stopped over the older copy. The others get a turn first,
// and the writer its time to record the finding.
func (m *hostMachine) noteOlderCopy(cause error) {
	started := m.olderCopy
	if started == nil || started.noticedIn == m.process || !errors.Is(cause, proto.ErrOlderCopy) {
		return
	}
	started.noticedIn = m.process
	var await func()
	await = func() {
		switch isBusy := func(n *node) bool { return n.awake || n.frozen }; {
		case m.olderCopy != started:
		case !m.isUsable() || m.isWriting || m.count(isBusy) > 0:
			m.later(time.Millisecond, await)
		default:
			m.endSilence()
			m.note("older copies noticed", "")
			if m.count(func(n *node) bool { return n.isOutdated && n.lost }) > 1 {
				m.world.Count("older copies noticed that had several members")
			}
			if m.random.IntN(3) == 0 {
				m.replicas[0].scheduleRestart()
			}
		}
	}
	m.later(0, await)
}

// endSilence mends the links of a host that has started from an older copy.
func (m *hostMachine) endSilence() {
	if m.olderCopy != nil {
		for _, mend := range m.olderCopy.mends {
			mend()
		}
	}
	m.olderCopy = nil
}

// checkCurrent requires that a replica which promises something is not known to be from an older copy.
func (n *node) checkCurrent(message any) {
	if n.isOutdated && n.host.olderCopy == nil {
		n.judge.Failf("a known older copy promises nothing", "%s sends a %T: %+v", n.id, message, message)
	}
}

// joinsOlderCopy reports whether a new replica is given up with an older copy, and records that. The host had one replica when it
// found that copy, so it recorded nothing, and finds it again. After a restart the new replica may have entries by then.
func (n *node) joinsOlderCopy(cause error) bool {
	if !errors.Is(cause, proto.ErrOlderCopy) {
		return false
	}
	outdated := n.host.count(func(other *node) bool { return other.isOutdated })
	joins := outdated == 1 || outdated > 1 && n.last == 0
	n.isOutdated = n.isOutdated || joins
	return joins
}
