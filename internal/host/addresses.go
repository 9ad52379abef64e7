package host

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// addressBook chooses one address for each peer, because all groups share the connections. Their logs learn of a move
// one by one, so they may disagree for long. The host keeps an address while calls succeed there, and otherwise tries the
// others in turn.
type addressBook struct {
	contested atomic.Int64 // peers that have isContested set; without one, results need no lock

	mu    sync.Mutex // guards what follows
	peers map[proto.NodeID]*peerAddresses
}

// peerAddresses is what a host knows about where a peer listens.
type peerAddresses struct {
	choosers   map[*Tenant]struct{}
	choices    map[string]int // how many tenants have chosen each address
	candidates []string       // those, the current one, the stated one, and the one in the settings; sorted
	current    string
	usedSince  time.Duration
	stated     string // by its pulses, while it did not answer

	// isOwnChoice says that the host has turned to the current address after failures. It then stays until calls fail
	// there too. Replicas try their addresses in turn as well, and may leave one just as the host begins to use it.
	isOwnChoice bool

	// isContested says that there are several candidates, or that no call has succeeded since there were. An old failure
	// would otherwise count against an address that has worked ever since.
	isContested bool

	isFailing    bool // no call has succeeded since failingSince
	failingSince time.Duration
	turns        int  // to another address since the last call that has succeeded
	isAnnounced  bool // the tenants that have chosen another address know the current one

	announceAt   time.Duration // again, because a failed call makes a replica forget; 0: none has failed since
	answersUntil time.Duration // an election timeout after the last call that has reached the peer at the current address
	leadsUntil   time.Duration // an election timeout after its last heartbeat that has named the current address
	soughtUntil  time.Duration // for a while after a replica has turned from one address to another
}

// UpdatePeers replaces the addresses that the replica has chosen. The map must not change afterwards.
func (t *Tenant) UpdatePeers(addresses map[proto.NodeID]string) {
	h, b := t.host, &t.host.book
	b.mu.Lock()
	defer b.mu.Unlock()
	before, isChanged := t.addresses, false
	t.addresses = addresses
	peers := slices.Concat(proto.SortedKeys(before), proto.SortedKeys(addresses))
	slices.Sort(peers)
	for _, peer := range slices.Compact(peers) {
		if peer != h.settings.ID && before[peer] != addresses[peer] {
			isChanged = h.replaceChoice(t, peer, before[peer], addresses[peer]) || isChanged
		}
	}
	if isChanged {
		h.publishAddresses()
	}
}

// addressOf returns the address that the host uses for a peer, if it has one.
func (h *Host) addressOf(peer proto.NodeID) string {
	h.book.mu.Lock()
	defer h.book.mu.Unlock()
	if p := h.book.peers[peer]; p != nil {
		return p.current
	}
	return ""
}

// IsSought reports whether the host has several addresses to try for a peer. It may then notice the peer's return late.
func (h *Host) IsSought(peer proto.NodeID) bool {
	h.book.mu.Lock()
	defer h.book.mu.Unlock()
	p := h.book.peers[peer]
	return p != nil && (len(p.candidates) > 1 || h.env.Now() < p.soughtUntil)
}

func (t *Tenant) hasAddressOf(peer proto.NodeID) bool {
	b := &t.host.book
	b.mu.Lock()
	defer b.mu.Unlock()
	return t.addresses[peer] != ""
}

// sharedAddress returns the address that the host uses for a peer whatever this replica chooses, or "" if the host
// follows this replica. hasAnswered is known only while the address is contested.
func (t *Tenant) sharedAddress(peer proto.NodeID) (address string, hasAnswered bool) {
	b := &t.host.book
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.peers[peer]
	if p == nil || !p.isOwnChoice && p.choices[p.current] == 1 && t.addresses[peer] == p.current {
		return "", false
	}
	return p.current, t.host.env.Now() < p.answersUntil
}

// replaceChoice records that a tenant has chosen another address for a peer. Either may be empty. It reports whether the
// current address has changed.
func (h *Host) replaceChoice(t *Tenant, peer proto.NodeID, from, to string) bool {
	b, p := &h.book, h.book.peers[peer]
	if p == nil {
		p = &peerAddresses{choosers: map[*Tenant]struct{}{}, choices: map[string]int{}}
		b.peers[peer] = p
	}
	if p.choices[from]--; p.choices[from] <= 0 {
		delete(p.choices, from)
	}
	delete(p.choosers, t)
	if to != "" {
		p.choices[to]++
		p.choosers[t] = struct{}{}
	}
	if from != "" && to != "" {
		p.soughtUntil = h.env.Now() + patientTimeouts*h.settings.ElectionTimeout
	}
	was, configured := p.current, h.settings.Peers[peer]
	p.isAnnounced = false
	switch {
	case len(p.choices) == 0:
		p.current, p.stated, configured = "", "", ""
		delete(b.peers, peer)
	case p.choices[p.current] == 0 && !p.isOwnChoice && (p.current == "" || p.current != configured || p.current == from):
		p.use(h.env.Now(), cmp.Or(to, proto.SortedKeys(p.choices)[0]), false)
	}
	b.listCandidates(p, configured)
	return p.current != was
}

func (p *peerAddresses) use(now time.Duration, address string, isOwnChoice bool) {
	p.current, p.isOwnChoice, p.isFailing, p.isAnnounced = address, isOwnChoice, false, false
	p.usedSince, p.answersUntil, p.leadsUntil = now, 0, 0
}

// listCandidates updates the candidates of a peer.
func (b *addressBook) listCandidates(p *peerAddresses, configured string) {
	all := append(slices.Collect(maps.Keys(p.choices)), p.current, p.stated, configured)
	slices.Sort(all)
	p.candidates = slices.DeleteFunc(slices.Compact(all), func(address string) bool { return address == "" })
	b.updateContested(p)
}

func (b *addressBook) updateContested(p *peerAddresses) {
	was := p.isContested
	p.isContested = len(p.candidates) > 1 || len(p.candidates) == 1 && p.isFailing
	b.contested.Add(int64(proto.BoolToUint(p.isContested)) - int64(proto.BoolToUint(was)))
}

// publishAddresses passes the current addresses to the env. The book's mu is held.
func (h *Host) publishAddresses() {
	current := map[proto.NodeID]string{}
	maps.Copy(current, h.settings.Peers) // for the rosters
	delete(current, h.settings.ID)
	for id, p := range h.book.peers {
		current[id] = p.current
	}
	h.env.UpdatePeers(current)
}

// NoteResult records how a call to a peer has ended, and which timeout it had. One that has hung at an earlier address says
// nothing about the current one.
func (h *Host) NoteResult(peer proto.NodeID, timeout time.Duration, err error) {
	b := &h.book
	if b.contested.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p, now := b.peers[peer], h.env.Now()
	if p == nil || !p.isContested || errors.Is(err, proto.ErrAddressChanged) || errors.Is(err, context.DeadlineExceeded) && now-timeout < p.usedSince {
		return
	}
	if p.announceAt > 0 && now >= p.announceAt {
		p.announceAt, p.isAnnounced = 0, false
	}
	if err != nil && p.announceAt == 0 {
		p.announceAt = now + h.settings.ElectionTimeout
	}
	switch {
	case err == nil:
		p.isFailing, p.turns, p.answersUntil = false, 0, now+h.settings.ElectionTimeout
		b.updateContested(p)
		h.announce(peer, p)
	case len(p.candidates) < 2:
	case p.isNeededDespite(now, err):
		p.isFailing, p.answersUntil = false, now+h.settings.ElectionTimeout
	case !p.isFailing:
		p.isFailing, p.failingSince = true, now
	case now < p.failingSince+restTimeouts*h.settings.ElectionTimeout && p.isBestKnown(h.Budgets.Host.Load().Links.To(peer), err):
	case now >= p.failingSince+p.trialTime(h.settings.ElectionTimeout):
		p.turns++
		p.use(now, p.candidates[(slices.Index(p.candidates, p.current)+1)%len(p.candidates)], true)
		b.listCandidates(p, h.settings.Peers[peer])
		h.publishAddresses()
	}
}

// isNeededDespite reports whether other groups need the current address although a call has failed there. Followers may
// make no call for long. So it is enough that the peer leads a group from there, or has a stopped replica where a group expects it.
func (p *peerAddresses) isNeededDespite(now time.Duration, err error) bool {
	return isRefusalOfOneGroup(err) && (now < p.leadsUntil || errors.Is(err, proto.ErrStopped) && p.choices[p.current] > 0)
}

// restTimeouts is for how many election timeouts the host stays at the best known address although calls fail there.
// Each trial of another one ends the link, and restarts the peer's roll.
const restTimeouts = 10 * patientTimeouts

// isBestKnown reports whether all candidates have failed, and a host that shares groups with this one answers pulses
// at the current one. The calls may be those of a removed replica, which fail everywhere.
func (p *peerAddresses) isBestKnown(link proto.Link, err error) bool {
	answers := link.ID != 0 && !link.IsOneWay && link.HeardAt > p.failingSince
	return answers && p.turns >= len(p.candidates) && !errors.Is(err, proto.ErrWrongCluster)
}

// isRefusalOfOneGroup reports whether a call has failed although it has reached a host with the wanted ID.
func isRefusalOfOneGroup(err error) bool {
	_, isRefusal := proto.AsRemoteError(err)
	return isRefusal && !errors.Is(err, proto.ErrWrongNode) && !errors.Is(err, proto.ErrWrongCluster)
}

// noteLeaderAt records that a peer leads a group from an address.
func (h *Host) noteLeaderAt(peer proto.NodeID, address string) {
	b := &h.book
	if b.contested.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.peers[peer]; p != nil && p.current == address {
		p.leadsUntil = h.env.Now() + h.settings.ElectionTimeout
	}
}

// suggestAddress adds a candidate for a peer that may have moved. Sleepers make no calls, so they try no addresses themselves.
func (h *Host) suggestAddress(peer proto.NodeID, address string) {
	b := &h.book
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.peers[peer]; p != nil && p.current != address {
		p.stated = address
		b.listCandidates(p, h.settings.Peers[peer])
	}
}

// trialTime returns how long calls must fail before the host tries the next address. That grows if none has worked, because
// the failures may be those of earlier calls, and a replica pauses for an election timeout between two requests to join.
func (p *peerAddresses) trialTime(electionTimeout time.Duration) time.Duration {
	return electionTimeout / 2 << min(p.turns/2, 2)
}

// announce tells the replicas that have chosen another address where a peer has answered, unless they know.
func (h *Host) announce(peer proto.NodeID, p *peerAddresses) {
	if p.isAnnounced {
		return
	}
	p.isAnnounced = true
	var others []*Tenant
	for t := range p.choosers {
		if t.addresses[peer] != p.current {
			others = append(others, t)
		}
	}
	slices.SortFunc(others, func(a, b *Tenant) int { return cmp.Compare(a.Group, b.Group) })
	for _, t := range others {
		if h.serving(t.Group) == t {
			t.replica.AddressInUse(peer, p.current)
		} else if hasEnded, _ := t.Ended(); !hasEnded {
			p.isAnnounced = false
		}
	}
}
