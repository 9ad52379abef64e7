package simulation

import (
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A host starts from an older copy of its directory. If a durable state is ahead of its log, the host has the proof from the
// start, and none of the copied replicas may ever lead, vote or acknowledge, even while that state is slow to open. Without a proof
// nothing can keep the host from breaking its promises, so the network drops all that it sends until it has noticed.

// noticeTime is how long a host gets to notice an older copy. It cannot if its leaders have changed, and is then wiped.
const noticeTime = 4 * electionTimeout

// olderCopy is a start from an older copy, until the host has noticed that.
type olderCopy struct {
	proof     *node         // its state is ahead of its log; nil: the host is silenced
	opensFrom time.Duration // Open does not return that state before
	mends     []func()      // of its links
	noticedIn int           // the last process that has noticed; 0: none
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
	m.startFrom(image, func(*node) bool { return !withStates })
}

// startFrom restarts a host from an image. The durable states go back with it, except those that stay ahead of their logs.
func (m *hostMachine) startFrom(image directoryImage, mayStay func(*node) bool) {
	present, started := m.image(), new(olderCopy)
	m.wipe()
	m.mount(image)
	for i, n := range m.replicas {
		was := &image.replicas[i]
		n.isOutdated, n.formerDisks, n.kept = n.durable.Incarnation > 0, nil, was.kept
		if newer := present.replicas[i].kept; mayStay(n) && image.isOutgrownBy(was, newer) {
			n.kept, started.proof, started.opensFrom = newer, n, m.world.Now()+pick(m.random, 0, m.upTo(noticeTime-electionTimeout))
			m.world.Count("older copies with a state ahead of its log")
		}
	}
	if m.olderCopy = started; started.proof == nil {
		m.silence()
	}
	m.note("hosts started from an older copy", "")
	m.start()
	m.world.After(noticeTime, func() {
		if m.olderCopy == started {
			m.wipe()
			m.start()
		}
	})
}

// isOutgrownBy reports whether a state proves that a node of the image is an older copy. The index of a state means nothing while
// the directory records a restore, and a replica that is to discard a state does not look at it.
func (image directoryImage) isOutgrownBy(n *node, state *machineSnapshot) bool {
	isRestoring := recordsRestore(image.disk, fmt.Sprintf("/groups/%d.", n.group))
	isUsed := n.durable.Incarnation > 0 && !n.lastWriteUnknown && !n.hasOldState() && !isRestoring
	return isUsed && state != nil && state.Index > n.last && !state.isPartial && state.Foreign == nil
}

// hasOutgrown reports whether the host has the replicas of an image, and more entries. No replica of the image may be able
// to commit alone.
func (m *hostMachine) hasOutgrown(image directoryImage) (hasMore bool) {
	if len(image.replicas) != len(m.replicas) {
		return false
	}
	for i, n := range m.replicas {
		was := &image.replicas[i]
		isSame := was.durable.Incarnation == n.durable.Incarnation && was.durable.Fingerprint == n.durable.Fingerprint && was.hasTombstone == n.hasTombstone
		if !isSame || was.lastWriteUnknown || was.mayCommitAlone() {
			return false
		}
		hasMore = hasMore || n.last > was.last
	}
	return hasMore
}

// noteOlderCopy lets the host be heard again if a replica has stopped over the older copy. The others get a turn first, and the
// finding gets to the disk: a crash before that leaves no proof.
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
		case !m.isUsable() || m.count(isBusy) > 0 || m.isWriting:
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

// silence drops all that a host sends which has started from an older copy, and has no proof of that.
func (m *hostMachine) silence() {
	m.excuse(hiddenOlderCopy, true)
	m.olderCopy.proof = nil
	for _, other := range m.machines {
		m.olderCopy.mends = append(m.olderCopy.mends, m.network.Cut(m.number, other.number))
	}
}

// isProof reports whether the node's state is to show its host that it runs from an older copy.
func (n *node) isProof() bool { return n.host.olderCopy != nil && n.host.olderCopy.proof == n }

// endSilence mends the links of a host that has started from an older copy.
func (m *hostMachine) endSilence() {
	if m.olderCopy != nil {
		for _, mend := range m.olderCopy.mends {
			mend()
		}
	}
	m.olderCopy = nil
}

// checkCurrent requires that a replica which promises something is not from an older copy of which its host has proof.
func (n *node) checkCurrent(promise any) {
	if n.isOutdated && (n.host.olderCopy == nil || n.host.olderCopy.proof != nil) {
		n.judge.Failf("a known older copy promises nothing", "%s gets as far as a %T: %+v", n.id, promise, promise)
	}
}
