package reach

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A round begins with a padded probe. If that fails, or is too slow for a heartbeat, a bare one follows. Its result tells a
// slow link from a distant peer, and lost packets from a peer that is down.
//
// On a thin link the padding would hold up heartbeats, and take much of the bandwidth. So such a link gets a part of it, and
// the result is scaled. Only the whole padding shows a wrong MTU, so it returns once the link is fast.
//
// A link that works rests unless it is needed, see [Seat.Needs]. None rests while a needed one fails or is slow, because the others
// may have to stand in for it.

// Times, in election timeouts.
const (
	periodTimeouts = 4 // between two rounds that succeed
	paddedTimeouts = 2 // for the answer to a padded probe
	// A link is lost after rounds have failed for this long, and a peer vouches for what it has reached within as long. So
	// whoever vouches for the peer of a lost link has reached it since the failures began.
	lossTimeouts = 5
)

// thinShare is the fraction of the padding that a thin link gets. That exceeds an ordinary packet.
const thinShare = 5

// Settings are those of the node or host.
type Settings struct{ HeartbeatInterval, ElectionTimeout time.Duration }

// Prober is one end of all its links.
type Prober struct {
	settings Settings
	table    Table
	rounds   []round // one for each link
	needed   []proto.NodeID
	turnAt   time.Duration // when a resting link has its next turn
	serial   uint64
	alarm    time.Duration
}

// round is the state of a link that only the prober needs.
type round struct {
	dueAt, beganAt time.Duration
	pause          time.Duration // after the last failure
	call           uint64        // the serial of the one under way; 0: none
	padded         *result       // of this round, if the bare probe is next or under way
	hasTurn        bool          // its next round takes place even if it is not needed
	thinTrip       time.Duration // the shortest time of a probe since the link is thin; 0: it is not

	reachedAt, failingSince time.Duration // reachedAt is 0 while no probe was answered
	vouchedBy               proto.NodeID
	isReported              bool // a finding was, in this row of failures
}

type result struct {
	took time.Duration
	err  error
}

// Call is a probe to send. [Prober.End] must follow.
type Call struct {
	To      proto.NodeID
	Payload []byte
	Timeout time.Duration

	serial uint64
	sentAt time.Duration
}

// New returns a prober without peers.
func New(settings Settings) Prober { return Prober{settings: settings, alarm: Never} }

// Table returns the links. It holds until the prober is changed.
func (p *Prober) Table() Table { return p.table }

// Alarm returns when the next [Prober.Tick] is due.
func (p *Prober) Alarm() time.Duration { return p.alarm }

// SetPeers replaces the peers, which are sorted.
func (p *Prober) SetPeers(now time.Duration, peers []proto.NodeID) {
	table, rounds := make(Table, len(peers)), make([]round, len(peers))
	for i, peer := range peers {
		table[i].Peer = peer
		if was := p.indexOf(peer); was >= 0 {
			table[i], rounds[i] = p.table[was], p.rounds[was]
		}
	}
	p.table, p.rounds, p.alarm = table, rounds, now
}

// SetNeeded replaces the peers whose links never rest. They are sorted.
func (p *Prober) SetNeeded(now time.Duration, peers []proto.NodeID) { p.needed, p.alarm = peers, now }

func (p *Prober) indexOf(peer proto.NodeID) int {
	return slices.IndexFunc(p.table, func(l Link) bool { return l.Peer == peer })
}

// Tick returns the probes that are due.
func (p *Prober) Tick(now time.Duration) (calls []Call) {
	p.alarm = Never
	hasNewLoss := false
	for i := range p.table {
		l, r := &p.table[i], &p.rounds[i]
		if lossAt := r.failingSince + lossTimeouts*p.settings.ElectionTimeout; l.Failure != "" && !l.IsLost {
			if l.IsLost = now >= lossAt; l.IsLost {
				hasNewLoss = true
			} else {
				p.alarm = min(p.alarm, lossAt)
			}
		}
	}
	p.takeTurn(now)
	mayRest := !hasNewLoss && p.neededLinksWork()
	for i := range p.table {
		switch r := &p.rounds[i]; {
		case r.call != 0 || mayRest && p.isSpare(i):
		case now >= r.dueAt || hasNewLoss && p.table[i].Failure == "": // the others may know more of a lost peer
			calls = append(calls, p.call(now, i))
		default:
			p.alarm = min(p.alarm, r.dueAt)
		}
	}
	return calls
}

// works reports whether the last probe of a link was answered, and fast.
func (p *Prober) works(i int) bool {
	l := &p.table[i]
	return l.wasReached && l.Failure == "" && p.rounds[i].padded == nil && l.took < p.settings.HeartbeatInterval
}

func (p *Prober) isNeeded(i int) bool {
	_, isNeeded := slices.BinarySearch(p.needed, p.table[i].Peer)
	return isNeeded
}

func (p *Prober) isSpare(i int) bool { return p.works(i) && !p.isNeeded(i) && !p.rounds[i].hasTurn }

func (p *Prober) neededLinksWork() bool {
	for i := range p.table {
		if p.isNeeded(i) && !p.works(i) {
			return false
		}
	}
	return true
}

// takeTurn gives a round in each period to the link that has rested longest, so that an operator learns of a bad one before it is
// needed. An end that needs only a leader takes no turns, or each voter would get the probes of all learners.
func (p *Prober) takeTurn(now time.Duration) {
	if now < p.turnAt || len(p.needed) < 2 {
		return
	}
	p.turnAt = p.nextPeriod(now)
	var longest *round
	for i := range p.rounds {
		if r := &p.rounds[i]; p.isSpare(i) && (longest == nil || r.reachedAt < longest.reachedAt) {
			longest = r
		}
	}
	if longest != nil {
		longest.hasTurn = true
	}
}

// nextPeriod makes all probes leave together, so that the process wakes once.
func (p *Prober) nextPeriod(now time.Duration) time.Duration {
	period := periodTimeouts * p.settings.ElectionTimeout
	return now - now%period + period
}

var padding [proto.ProbeBytes]byte

func (p *Prober) call(now time.Duration, i int) Call {
	r, probe, timeout := &p.rounds[i], proto.Probe{}, p.settings.ElectionTimeout/2 // as for a heartbeat
	if r.padded == nil {
		r.beganAt, probe.Padding, timeout = now, padding[:], paddedTimeouts*p.settings.ElectionTimeout
		if r.thinTrip > 0 {
			probe.Padding, timeout = padding[:len(padding)/thinShare], r.thinTrip+2*timeout/thinShare // others' packets count for more
		}
		for k, l := range p.table {
			if k != i && !l.isReached() && len(probe.Peers) < proto.MaxProbedPeers {
				probe.Peers = append(probe.Peers, string(l.Peer))
			}
		}
	}
	p.serial++
	r.call, r.hasTurn = p.serial, false
	return Call{To: p.table[i].Peer, Payload: probe.Marshal(), Timeout: timeout, serial: p.serial, sentAt: now}
}

// End handles the result of a call. It returns a finding that only an operator can mend, once in a row of failures.
func (p *Prober) End(now time.Duration, c Call, response proto.PeerResponse, err error) (finding string) {
	i := p.indexOf(c.To)
	if i < 0 || p.rounds[i].call != c.serial {
		return ""
	}
	l, r, last := &p.table[i], &p.rounds[i], result{max(1, now-c.sentAt), err}
	r.call, p.alarm = 0, now
	if hasArrived(err) {
		last.err = nil
	}
	if answer, ok := response.(*proto.ForwardResponse); ok && r.padded == nil {
		p.readAnswer(now, c.To, answer.Payload)
	}
	padded := cmp.Or(r.padded, &last)
	if r.padded == nil && (last.err != nil || last.took >= p.settings.ElectionTimeout/2 || r.thinTrip > 0) {
		r.padded = &last
		return ""
	}
	r.padded = nil
	if !p.gauge(r, padded, last) {
		r.dueAt = now
		return ""
	}
	switch {
	case padded.err == nil && last.err == nil:
		p.succeed(now, i, padded.took)
		r.reachedAt = max(1, now)
		return ""
	case padded.err == nil && isTimeout(last.err):
		finding = fmt.Sprintf("it is too distant: it answers after %v, and heartbeats wait for %v: raise ElectionTimeout to %v or more on all members",
			padded.took.Round(time.Millisecond), p.settings.ElectionTimeout/2, (3 * padded.took).Round(time.Millisecond))
	case last.err == nil:
		finding = fmt.Sprintf("it answers small messages, but not one of %d KiB: check the MTU and the bandwidth of the link", proto.ProbeBytes>>10)
	case r.reachedAt == 0 && takesNoProbes(last.err):
		p.succeed(now, i, 0)
		return ""
	}
	isNews := l.isUnfit && finding != "" && !r.isReported // a single round may have met a restart or a pause
	p.fail(now, i, cmp.Or(finding, proto.ErrorText(cmp.Or(last.err, padded.err))))
	l.isUnfit, r.isReported = finding != "", r.isReported || isNews
	if !isNews {
		return ""
	}
	return finding
}

// gauge decides whether a link is thin, and scales the time of its padded probe. It reports false if that has shown too little.
func (p *Prober) gauge(r *round, padded *result, bare result) (counts bool) {
	timeout := p.settings.ElectionTimeout
	switch {
	case r.thinTrip == 0 && (isTimeout(padded.err) || bare.err == nil && padded.took-bare.took >= timeout/2):
		r.thinTrip = padded.took
	case r.thinTrip > 0 && bare.err == nil:
		r.thinTrip = min(r.thinTrip, bare.took)
		transfer := thinShare * (padded.took - r.thinTrip)
		if padded.err == nil && transfer < timeout/4 {
			r.thinTrip = 0
			return false
		}
		padded.took = r.thinTrip + transfer
	}
	return true
}

func (p *Prober) succeed(now time.Duration, i int, took time.Duration) {
	r := &p.rounds[i]
	p.table[i] = Link{Peer: p.table[i].Peer, wasReached: true, took: took}
	r.dueAt, r.pause, r.vouchedBy, r.isReported = p.nextPeriod(now), 0, "", false
}

func (p *Prober) fail(now time.Duration, i int, failure string) {
	l, r := &p.table[i], &p.rounds[i]
	if l.Failure == "" {
		r.failingSince = r.beganAt
	}
	l.Failure, l.took, l.voucher = failure, 0, r.vouchedBy
	r.pause = min(max(2*r.pause, p.settings.HeartbeatInterval), periodTimeouts*p.settings.ElectionTimeout)
	r.dueAt = now + r.pause
}

// readAnswer records for which peers another one vouches. A peer that was reached before may just have returned, so that counts
// only if one more round fails. It counts at once if it may be this end that returns.
func (p *Prober) readAnswer(now time.Duration, from proto.NodeID, payload []byte) {
	var answer proto.Probe
	if answer.Unmarshal(payload) != nil {
		return
	}
	for i := range p.table {
		switch l, r := &p.table[i], &p.rounds[i]; {
		case l.isReached():
		case slices.Contains(answer.Peers, string(l.Peer)):
			r.vouchedBy = from
			if !l.wasReached || p.table.To(from).IsLost {
				l.voucher = from
			}
			p.hasten(now, i)
		case r.vouchedBy == from:
			r.vouchedBy, l.voucher = "", ""
		}
	}
}

// hasten ends the pause after a failure, because the peer is up.
func (p *Prober) hasten(now time.Duration, i int) {
	if r := &p.rounds[i]; p.table[i].Failure != "" {
		r.dueAt = min(r.dueAt, max(now, r.beganAt+p.settings.HeartbeatInterval))
		p.alarm = min(p.alarm, r.dueAt)
	}
}

// Answer answers the probe of a peer. It needs no membership, because it changes nothing and tells only of the peers that
// the sender has named.
func (p *Prober) Answer(now time.Duration, self proto.NodeID, request *proto.ForwardRequest) (proto.PeerResponse, error) {
	if request.To != self {
		return nil, fmt.Errorf("%w: a probe from %q to %q arrived at %q", proto.ErrWrongNode, request.From, request.To, self)
	}
	var probe proto.Probe
	if err := probe.Unmarshal(request.Payload); err != nil {
		return proto.NewForwardResponse(proto.Result{}, err), nil
	}
	if i := p.indexOf(request.From); i >= 0 && len(probe.Padding) > 0 {
		p.hasten(now, i)
	}
	probe.Peers = slices.DeleteFunc(probe.Peers, func(peer string) bool {
		i := p.indexOf(proto.NodeID(peer))
		return i < 0 || p.table[i].took == 0 || now >= p.rounds[i].reachedAt+lossTimeouts*p.settings.ElectionTimeout
	})
	return &proto.ForwardResponse{Payload: probe.Marshal()}, nil
}

// hasArrived reports whether an error is the answer of the right peer.
func hasArrived(err error) bool {
	_, isRefusal := proto.AsRemoteError(err)
	return isRefusal && !errors.Is(err, proto.ErrUnreachable) && !errors.Is(err, proto.ErrWrongNode) && !errors.Is(err, proto.ErrWrongCluster)
}

func isTimeout(err error) bool {
	var e interface{ Timeout() bool }
	return errors.As(err, &e) && e.Timeout()
}

// takesNoProbes reports whether an error says nothing about the link, as that of a transport which does not forward calls.
func takesNoProbes(err error) bool {
	_, isRefusal := proto.AsRemoteError(err)
	return !isRefusal && !isTimeout(err) && !proto.IsRetryable(err) && !errors.Is(err, proto.ErrAddressChanged)
}
