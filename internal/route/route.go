// Package route chooses one address for each peer of a process, because all its replicas share the connections.
//
// An address is a hint: a request that arrives at another node or another incarnation is refused there. Replicas only name
// candidates, and their logs learn of a move one by one, so they may disagree for long. A [Table] keeps an address while calls
// succeed there, and otherwise tries the others in turn. Each result says where its call went.
package route

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Table is that choice. Any goroutine may use it.
type Table struct {
	settings Settings

	mu    sync.RWMutex // guards what follows, and the Lists
	peers map[proto.NodeID]*peer
}

// Settings are what a table knows of its process. The functions must not call the table.
type Settings struct {
	ElectionTimeout time.Duration
	Now             func() time.Duration
	Publish         func(map[proto.NodeID]string) // passes the choice to the transport, without blocking

	// These are set on a host.
	Self  proto.NodeID            // gets no address
	Peers map[proto.NodeID]string // further candidates, which also serve for peers that no replica names
	// IsLinked reports whether a host that shares groups with this one has answered a pulse after a time.
	IsLinked func(peer proto.NodeID, after time.Duration) bool
}

// peer is what a table knows about one that some replica names.
type peer struct {
	line         []string       // the address in use, and then the others in the order of their turns
	lists        int            // how many name the peer
	named, first map[string]int // how many of them name each address, and as the best
	suggested    string         // see [Table.Suggest]

	failure      error // the last one, unless a call has succeeded since
	failingSince time.Duration
	turns        int           // to another address since the last success, or the last new candidate
	leadsUntil   time.Duration // an election timeout after its last heartbeat that has named the address in use
}

// New returns a table that no replica uses yet.
func New(s Settings) *Table { return &Table{settings: s, peers: map[proto.NodeID]*peer{}} }

// List holds the candidates that one replica names.
type List struct {
	*Table
	named map[proto.NodeID]proto.Candidates
}

// Name replaces them. The map must not change afterwards.
func (l *List) Name(named map[proto.NodeID]proto.Candidates) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, isChanged := slices.Concat(proto.SortedKeys(l.named), proto.SortedKeys(named)), false
	slices.Sort(all)
	for _, id := range slices.Compact(all) {
		if id != l.settings.Self && l.named[id] != named[id] {
			isChanged = l.replace(id, l.named[id], named[id]) || isChanged
		}
	}
	l.named = named
	if isChanged {
		l.settings.Publish(l.choice())
	}
}

// Names reports whether it has any for a peer.
func (l *List) Names(id proto.NodeID) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.named[id].First != ""
}

// replace changes the candidates of one list, and reports whether that changes the address in use. The table leaves that
// address unasked only if nobody names it any more, or if all replicas prefer one that is new.
func (t *Table) replace(id proto.NodeID, from, to proto.Candidates) bool {
	p, isNew := t.peers[id], t.peers[id] == nil
	if isNew {
		p = &peer{line: []string{to.First}, named: map[string]int{}, first: map[string]int{}}
		t.peers[id] = p
	}
	p.count(from, -1)
	p.count(to, 1)
	if p.lists == 0 {
		delete(t.peers, id)
		return true
	}
	was, isMove := p.line[0], len(p.first) == 1 && to.First != "" && !slices.Contains(p.line, to.First)
	p.lineUp(t.settings.Peers[id], to.Configured, to.Stated, to.First)
	if isMove || p.line[0] != was {
		p.use(cmp.Or(to.First, proto.SortedKeys(p.first)[0]))
	}
	return isNew || p.line[0] != was
}

func (p *peer) count(c proto.Candidates, change int) {
	if c.First == "" {
		return
	}
	p.lists += change
	add := func(counts map[string]int, address string) {
		if counts[address] += change; counts[address] == 0 {
			delete(counts, address)
		}
	}
	add(p.first, c.First)
	for _, address := range []string{c.First, c.Stated, c.Configured} {
		add(p.named, address)
	}
}

// lineUp has new candidates tried next, the last one first, and drops the addresses that are none any more.
func (p *peer) lineUp(configured string, others ...string) {
	for _, address := range append([]string{configured}, others...) {
		if address != "" && !slices.Contains(p.line, address) {
			p.line, p.turns = slices.Insert(p.line, 1, address), 0
		}
	}
	p.line = slices.DeleteFunc(p.line, func(address string) bool {
		return p.named[address] == 0 && address != configured && address != p.suggested
	})
}

// use turns to a candidate.
func (p *peer) use(address string) {
	i := slices.Index(p.line, address)
	p.line, p.failure, p.leadsUntil = slices.Concat(p.line[i:], p.line[:i]), nil, 0
}

// Suggest adds the address that a peer's pulses state. Sleepers get no message that would tell them.
func (t *Table) Suggest(id proto.NodeID, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[id]; p != nil && p.line[0] != address {
		was := p.line[0]
		p.suggested = address
		p.lineUp(t.settings.Peers[id], address)
		if p.line[0] != was { // it was the last suggestion
			t.turnTo(p, p.line[0])
		}
	}
}

func (t *Table) turnTo(p *peer, address string) {
	p.use(address)
	t.settings.Publish(t.choice())
}

// Choice returns the addresses that the transport is to use.
func (t *Table) Choice() map[proto.NodeID]string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.choice()
}

func (t *Table) choice() map[proto.NodeID]string {
	choice := map[proto.NodeID]string{}
	maps.Copy(choice, t.settings.Peers)
	delete(choice, t.settings.Self)
	for id, p := range t.peers {
		choice[id] = p.line[0]
	}
	return choice
}

// Address returns where a call to a peer goes now, or "" if no replica names it.
func (t *Table) Address(id proto.NodeID) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if p := t.peers[id]; p != nil {
		return p.line[0]
	}
	return ""
}

// errUnanswered stands for the result of a call that is under way.
var errUnanswered = errors.New("no answer yet")

// Begin is Address for a call that may take many election timeouts. If it fails, and no other has succeeded meanwhile, that was a whole trial.
func (t *Table) Begin(id proto.NodeID) string {
	address := t.Address(id)
	if t.holds(id, func(p *peer) bool { return len(p.line) > 1 && p.failure == nil }) {
		t.NoteResult(id, address, errUnanswered)
	}
	return address
}

// IsSought reports whether there are several addresses to try for a peer. Its return may then be noticed late.
func (t *Table) IsSought(id proto.NodeID) bool {
	return t.holds(id, func(p *peer) bool { return len(p.line) > 1 })
}

// holds spares the usual message the exclusive lock.
func (t *Table) holds(id proto.NodeID, condition func(*peer) bool) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	p := t.peers[id]
	return p != nil && condition(p)
}

// at changes what is known about an address, if that is still in use.
func (t *Table) at(id proto.NodeID, address string, change func(p *peer, now time.Duration)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[id]; p != nil && p.line[0] == address {
		change(p, t.settings.Now())
	}
}

// NoteLeader records that a peer leads a group from an address.
func (t *Table) NoteLeader(id proto.NodeID, address string) {
	if t.IsSought(id) {
		t.at(id, address, func(p *peer, now time.Duration) { p.leadsUntil = now + t.settings.ElectionTimeout })
	}
}

// NoteHeard records the answer to a call that any process with the peer's ID answers. That ends a silence, but no refusals.
func (t *Table) NoteHeard(id proto.NodeID, address string) {
	t.at(id, address, func(p *peer, _ time.Duration) {
		if _, isRefusal := proto.AsRemoteError(p.failure); !isRefusal {
			p.failure = nil
		}
	})
}

// NoteResult records how a call to an address has ended.
func (t *Table) NoteResult(id proto.NodeID, address string, err error) {
	if !t.holds(id, func(p *peer) bool { return err != nil || p.failure != nil || p.turns > 0 }) || errors.Is(err, proto.ErrAddressChanged) {
		return
	}
	t.at(id, address, func(p *peer, now time.Duration) {
		switch {
		case err == nil:
			p.failure, p.turns = nil, 0
		case p.isNeededDespite(now, err):
			p.failure = nil
		case p.failure == nil:
			p.failure, p.failingSince = err, now
		case len(p.line) > 1 && now >= p.failingSince+t.trialTime(id, p, err):
			p.turns++
			t.turnTo(p, p.line[1])
		default:
			p.failure = err
		}
	})
}

// isNeededDespite reports whether other calls need the address in use although one was refused there. Followers may
// make none for long. So it is enough that the peer leads a group from there, or has a stopped replica where a group expects it.
func (p *peer) isNeededDespite(now time.Duration, err error) bool {
	return proto.IsRefusalOfOneGroup(err) && (now < p.leadsUntil || errors.Is(err, proto.ErrStopped) && p.first[p.line[0]] > 0)
}

// restTimeouts is for how many election timeouts a host stays at the best known address although calls fail there.
// Each trial of another one ends the link, and restarts the peer's roll.
const restTimeouts = 100

// trialTime returns how long calls must fail before the next address is tried. Among several replicas that time grows
// if none has worked: the calls of a removed one fail everywhere, and one that asks to join does so once per election timeout.
func (t *Table) trialTime(id proto.NodeID, p *peer, err error) time.Duration {
	switch s := &t.settings; {
	case p.turns >= len(p.line) && !errors.Is(err, proto.ErrWrongCluster) && s.IsLinked != nil && s.IsLinked(id, p.failingSince):
		return restTimeouts * s.ElectionTimeout
	case p.lists > 1:
		return s.ElectionTimeout / 2 << min(p.turns/2, 2)
	default:
		return s.ElectionTimeout / 4
	}
}
