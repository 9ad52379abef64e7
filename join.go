package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/wire"
)

// How a node becomes a member by itself: its request, and how members answer it.

// asksToJoin reports whether the node asks to be added as a voter whenever it is none.
func (c *Config) asksToJoin() bool { return c.Join && len(c.Peers) > 0 }

// enroll makes this node a member as its Config describes. A node with Join and Peers asks to be added.
// Every node has its Priority and Metadata recorded.
func (n *Node) enroll(ctx context.Context) {
	own := Member{ID: n.config.ID, Priority: n.config.Priority, Metadata: n.config.Metadata}
	if n.config.asksToJoin() && !n.join(ctx, own.with(Member{Address: n.config.Address, Role: Voter}), n.findFounders()) {
		return
	}
	if own.Priority == 0 && len(own.Metadata) == 0 {
		return
	}
	for ; ctx.Err() == nil; n.pause(ctx, n.config.ElectionTimeout) {
		m, known := n.self()
		if known && m.equals(m.with(own)) {
			return
		}
		if !known {
			continue // it waits to be added
		}
		if err := n.EnsureMember(ctx, own); err != nil && ctx.Err() == nil {
			n.log.Warn("keep another priority or other metadata", zap.String("because", wordsOf(err)))
			return
		}
	}
}

// self returns this node as a member, as far as it knows.
func (n *Node) self() (Member, bool) {
	return configuration{members: n.Status().Members}.member(n.config.ID)
}

// lookUp returns what this node knows about a member.
func (n *Node) lookUp(ctx context.Context, id NodeID) (knownMember, error) {
	found := new(knownMember)
	if _, err, _ := n.awaitIndex(ctx, func(done done) any { return memberWanted{id, found, done} }); err != nil {
		return knownMember{}, err
	}
	return *found, nil
}

// join asks other nodes in turn to add this node, until it is the wanted member with its present
// disk. Only the configuration of a living leader proves that, because the node's log may be old.
// If no node knows a cluster, join founds one. It returns false if the node stops first.
func (n *Node) join(ctx context.Context, wanted Member, f *founders) bool {
	f.notBefore = time.Now().Add(3 * n.config.ElectionTimeout)          // a cluster that misses this node elects a leader, which calls
	logged := time.Now().Add(10*n.config.ElectionTimeout - time.Minute) // the others may start a little later
	for turn := 0; ; turn++ {
		own, _ := n.lookUp(ctx, n.config.ID)
		isIn := (own.Role == Voter || own.Role == wanted.Role) && own.counts
		if isIn && own.isSettled && own.isCurrent {
			n.joining.note("")
			return true
		}
		pause := n.config.ElectionTimeout
		switch {
		case own.isLeaving: // it stops with ErrRemoved, unless a later entry adds it again
		case !isIn && (f.isInvited || own.knowsNone && f.agree() && !time.Now().Before(f.notBefore)):
			n.joining.foundWith(f.disks)
			n.replica.inbox.post(foundingWanted{f.first})
			f.isInvited = false
		case len(f.others)+len(own.contacts) > 0 && (!isIn || turn >= 10): // after a start it learns from the leader what is committed
			peer := f.next(own.contacts)
			err := n.askToJoin(ctx, peer, wanted, f)
			if err == nil {
				n.joining.note("")
			} else {
				n.joining.note(fmt.Sprintf("it asked %s to join: %s", peer, wordsOf(err)))
			}
			if len(f.disks) > 0 {
				pause = n.config.HeartbeatInterval
			} else if err != nil && ctx.Err() == nil && !errors.Is(err, ErrChangeInProgress) && time.Since(logged) > time.Minute {
				logged = time.Now()
				n.log.Warn("ask to join again", zap.String("peer", string(peer)), zap.String("because", wordsOf(err)))
			}
		}
		if !n.pause(ctx, pause) {
			return false
		}
	}
}

// askToJoin asks a peer to add this node. The leader continues if the call times out.
func (n *Node) askToJoin(ctx context.Context, peer NodeID, wanted Member, f *founders) error {
	ctx, cancel := context.WithTimeout(ctx, 10*n.config.ElectionTimeout)
	defer cancel()
	c := about(wanted)
	if wanted.Role == Learner { // it returns from a repair; newcomers become voters
		c.changes[0].Kind = ChangeUpdate
	}
	header := *n.replica.identity.Load()
	c.expected, c.cluster = Index(header.Incarnation), n.config.Cluster
	header.From, header.To, header.Disk = n.config.ID, peer, 0
	header.Founding = cmp.Or(header.Founding, f.self.Founding)
	answer, err := callPeer(ctx, n.transport, peer, &ForwardRequest{Header: header, Kind: ForwardJoin, Payload: c.marshal()})
	if err != nil {
		return cmp.Or(f.hear(peer, founding{}), err)
	}
	response := answer.(*ForwardResponse)
	if said := foundingIn(response.Payload); said.disk > 0 {
		return f.hear(peer, said)
	}
	if !slices.Contains(f.others, peer) { // the cluster lives on without the founders
		f.notBefore = time.Now().Add(10 * n.config.ElectionTimeout)
	}
	_, err = response.outcome(peer)
	return cmp.Or(f.hear(peer, founding{}), err)
}

// founders are the nodes with which a node may found a cluster: those in its Config.Peers, if that
// includes the node itself. They may do so once there was a moment at which none of them knew a
// cluster. So all of them have to say it twice, with the same disk: it was true of each between its
// two answers, and the first answers all came before the second ones. Otherwise one could have lost
// its disk after it had voted, and another could have voted after it was asked.
//
// A node that has founded the cluster invites the disks that it saw at that moment. They have
// promised nothing since, so they may follow at any time, also when there is a leader.
type founders struct {
	self      Header
	others    []NodeID
	first     SaveBatch         // the state to begin with; no HardState: the node cannot be a founder
	disks     map[NodeID]uint64 // of the founders that know no cluster
	agreed    int               // how many in a row have said so again
	isInvited bool
	notBefore time.Time // the earliest time to found a cluster without an invitation
	round     []NodeID  // the nodes that are still to be asked in this round
}

// next returns the node to ask. Each round asks the founders in the same order, then further contacts.
func (f *founders) next(contacts []NodeID) NodeID {
	if len(f.round) == 0 {
		further := slices.DeleteFunc(contacts, func(id NodeID) bool { return slices.Contains(f.others, id) })
		f.round = slices.Concat(f.others, further)
	}
	id := f.round[0]
	f.round = f.round[1:]
	return id
}

// founding is the answer to a join request from a node that knows no cluster, or that invites the
// sender as a founder.
type founding struct {
	fingerprint [16]byte          // of the cluster that it has founded, or would found
	disk        uint64            // its own
	disks       map[NodeID]uint64 // of the others when it founded the cluster; nil: it has not, since its start
}

func (n *Node) findFounders() *founders {
	f := &founders{self: *n.replica.identity.Load(), disks: map[NodeID]uint64{}}
	for _, id := range sortedKeys(n.config.Peers) {
		if id != n.config.ID {
			f.others = append(f.others, id)
		}
	}
	if len(f.others) < len(n.config.Peers) {
		f.first = bootstrap(n.config.ID, n.config.Cluster, n.config.Peers, 0)
	}
	return f
}

// hear records what a node has said, or the zero value if it knows a cluster or did not answer. It returns an error
// if the two can found no cluster together.
func (f *founders) hear(id NodeID, said founding) error {
	switch h := f.first.HardState; {
	case h == nil && said.disk > 0:
		return fmt.Errorf("%s knows no cluster either: wait for one, or have Peers include this node, too", id)
	case h == nil || !slices.Contains(f.others, id):
	case said.fingerprint != h.Fingerprint:
		f.disks, f.agreed = map[NodeID]uint64{}, 0
		if said.disk > 0 {
			return fmt.Errorf("%s knows no cluster either, and cannot found one with this node: its Peers, its addresses or its Cluster differ", id)
		}
	case said.disks[f.self.From] == f.self.Incarnation:
		f.disks, f.isInvited = said.disks, true
	case said.disk != f.disks[id]:
		f.disks[id], f.agreed = said.disk, 0
	default:
		f.agreed++
	}
	return nil
}

// agree reports whether none of the founders knew a cluster at some moment.
func (f *founders) agree() bool {
	return f.first.HardState != nil && f.agreed >= len(f.others)
}

// marshal encodes it as [fingerprint, disk, [[id, disk], ...]].
func (f founding) marshal() []byte {
	b := wire.AppendUint(wire.AppendBytes(wire.AppendArrayLen(nil, 3), f.fingerprint[:]), f.disk)
	b = wire.AppendArrayLen(b, len(f.disks))
	for _, id := range sortedKeys(f.disks) {
		b = wire.AppendUint(wire.AppendString(wire.AppendArrayLen(b, 2), string(id)), f.disks[id])
	}
	return b
}

// foundingIn reads what marshal wrote, and ignores further fields. It returns zero for other data.
func foundingIn(data []byte) (f founding) {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	copy(f.fingerprint[:], r.Bytes())
	f.disk, f.disks = r.Uint(), map[NodeID]uint64{}
	for range r.ArrayLen() {
		fields := r.ArrayLen()
		id := NodeID(r.String(maxIDBytes))
		f.disks[id] = r.Uint()
		r.Skip(fields - 2)
	}
	if r.Skip(fields - 3); r.Err() != nil {
		return founding{}
	}
	return f
}

// founding returns this node's answer to a join request.
func (n *Node) founding() founding {
	own := n.replica.identity.Load()
	f := founding{fingerprint: own.Fingerprint, disk: own.Incarnation, disks: n.joining.founders()}
	if first := n.findFounders().first.HardState; own.Fingerprint == [16]byte{} && first != nil {
		f.fingerprint = first.Fingerprint
	}
	return f
}

// takeIn handles a join request. A follower passes it to the leader, unless it comes from another
// follower. A node that knows no cluster either says so in the result.
func (n *Node) takeIn(ctx context.Context, request *ForwardRequest, leader NodeID) (Result, error) {
	c, err := memberCallIn(request)
	if err != nil {
		return Result{}, err
	}
	member := c.changes[0].Member
	isNew := request.Fingerprint == [16]byte{}
	if f := n.founding(); isNew && c.expected > 0 && f.disks[member.ID] == uint64(c.expected) {
		return Result{Response: f.marshal()}, &NotLeaderError{}
	}
	if leader != "" && leader != n.config.ID && request.From == member.ID {
		header := *n.replica.identity.Load()
		header.To, header.Disk = leader, 0
		answer, err := callPeer(ctx, n.transport, leader, &ForwardRequest{Header: header, Kind: ForwardJoin, Payload: request.Payload})
		if err != nil {
			return Result{}, err
		}
		return answer.(*ForwardResponse).outcome(leader)
	}
	current, err := n.lookUp(ctx, member.ID)
	switch {
	case err != nil:
		return Result{}, err
	case current.knowsNone:
		return Result{Response: n.founding().marshal()}, &NotLeaderError{}
	case namesDiffer(c.cluster, n.config.Cluster):
		return Result{}, fmt.Errorf("%w: %s is configured for cluster %q, and %s belongs to cluster %q", ErrWrongCluster, member.ID, c.cluster, n.config.ID, n.config.Cluster)
	case !current.isLeader:
		n.replica.inbox.post(diskClaimed{member.ID, uint64(c.expected)})
		return Result{}, &NotLeaderError{}
	}
	return Result{}, n.takeInHere(ctx, c, current)
}

// takeInHere makes a node a member of the cluster that this node leads, if the application agrees. A
// founder that comes late needs no consent, because no disk of it has ever counted.
func (n *Node) takeInHere(ctx context.Context, c memberCall, current knownMember) error {
	member := c.changes[0].Member
	if returns := c.changes[0].Kind == ChangeUpdate; !returns || member.Role != Learner {
		member.Role = Voter
	}
	ask := JoinRequest{Member: member}
	if current.ID != "" {
		ask.Current = &current.Member
		ask.NewDisk = disksDiffer(current.disk, uint64(c.expected))
	} else if current.vacancy.ID != "" {
		ask.Current, ask.NewDisk = &current.vacancy, true
	}
	if isExpected := current.disk == anyFounder && current.Address == member.Address; !isExpected {
		if err := n.admit(ctx, ask); err != nil {
			return err
		}
	}
	if !n.joining.begin(member.ID) {
		return fmt.Errorf("%w: %s is being taken in", ErrChangeInProgress, member.ID)
	}
	defer n.joining.end(member.ID)
	if ask.NewDisk && current.ID != "" {
		if err := n.awaitMember(ctx, member.ID, diskGone); err != nil {
			return err
		}
	}
	return n.ensureMember(context.WithoutCancel(ctx), member) // the node may ask again on another connection
}

// admit asks the application whether a node may join or come back.
func (n *Node) admit(ctx context.Context, ask JoinRequest) error {
	if n.config.Admit == nil {
		return fmt.Errorf("%w: node %s takes in nobody who asks: set Config.Admit on all members, or add %s with AddVoter", ErrNotAccepted, n.config.ID, ask.Member.ID)
	}
	if err := n.config.Admit(ctx, ask); err != nil {
		return fmt.Errorf("%w: %s may not join: %v", ErrNotAccepted, ask.Member.ID, err)
	}
	return nil
}

// joining is the state of join requests, sent and received.
type joining struct {
	mu    sync.Mutex        // guards what follows
	nodes map[NodeID]bool   // the nodes that this leader is adding
	disks map[NodeID]uint64 // the other founders, if this process founded the cluster; immutable
	last  string            // why this node was refused when it last asked; empty if it need not ask
}

// note records why this node was refused when it last asked.
func (j *joining) note(reason string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last = reason
}

// reason returns the last refusal, for Status.
func (j *joining) reason() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last
}

func (j *joining) foundWith(disks map[NodeID]uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.disks = maps.Clone(disks)
}

func (j *joining) founders() map[NodeID]uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.disks
}

// begin claims the addition of a node. It returns false if another request has claimed it.
func (j *joining) begin(id NodeID) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.nodes == nil {
		j.nodes = map[NodeID]bool{}
	}
	isFirst := !j.nodes[id]
	j.nodes[id] = true
	return isFirst
}

func (j *joining) end(id NodeID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.nodes, id)
}
