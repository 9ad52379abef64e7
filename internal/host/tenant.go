package host

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/replica/budget"
	"github.com/raft/raft/internal/route"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// Tenant is one run of a group's replica on a host. Its env calls these methods, in this order:
//
//	Peers         for its settings
//	OpenMachine   to have the application open it; nothing but End follows an error
//	Configure     to make the replica
//	OpenStorage   for each of its disks
//	Listen        once the replica takes requests
//	End           once all its work has ended, or if it cannot begin
type Tenant struct {
	// Immutable.
	Group      proto.GroupID
	host       *Host
	Routes     route.List
	account    *budget.Account
	directory  replica.Directory
	origin     origin
	invitation *proto.Learned // see replica.Settings
	hasData    bool           // of an earlier run
	isAddition bool           // the replica has begun with this run, and [Host.isUnexpected] held for its group then

	label    label   // immutable but for what it says about the state, which belongs to whoever opens the state machine
	replaced *Tenant // the stopped one of its group, until the start

	// Guarded by the host's mu.
	state   tenantState
	replica *replica.Replica // immutable once it is set
	held    heldRequest      // that has opened it
	err     error            // why it has ended

	save         save
	unsavedLabel []byte         // goes into the log with the first state
	findings     rosterFindings // guarded by the lock of the rosters
	members      []proto.NodeID // guarded by the lock of the pulses
	needed       []proto.NodeID // likewise

	mu        sync.Mutex // guards what follows
	forwarded budget.Loan
	calls     int // forwarded ones under way
}

type tenantState uint8

const (
	opening tenantState = iota
	serving
	stopped
	deleting
)

type heldRequest struct {
	request proto.PeerRequest // nil: there is none
	respond proto.Responder
}

func (h *Host) newTenant(group proto.GroupID, l label, o origin) *Tenant {
	t := &Tenant{Group: group, host: h, Routes: route.List{Table: h.routes}, label: l, origin: o, forwarded: budget.Loan{Pool: &h.Budgets.Proposals}}
	t.hasData, t.account = !t.IsNew(), h.Budgets.Account(t.key())
	t.directory = replica.Directory{
		FS: vfs.Lazy(h.settings.FS, h.settings.Dir), Path: h.settings.Dir + groupsDir + "/" + dirName(group, l.generation),
		LastState:  func() []byte { return h.log.Contents(t.key()).State },
		DiscardLog: func() error { return t.writeLabel(t.label, true) },
	}
	return t
}

func (t *Tenant) key() uint64 { return uint64(t.Group) }

// isAsked reports whether a caller or a leader has asked for this run.
func (t *Tenant) isAsked() bool { return t.origin != byStart }

// IsNew reports whether the replica has no data here.
func (t *Tenant) IsNew() bool {
	l, _ := t.host.label(t.Group) // it was read before
	return !l.hasReplica()
}

// mayResumeAddition reports whether the replica starts with its host, and the label knows of no earlier one that it replaces.
func (t *Tenant) mayResumeAddition() bool {
	return !t.isAsked() && (t.label.generation == 1 || len(t.label.peers) == 0) && !t.label.replacesLostDisk
}

// Peers returns whom the replica asks to admit it, and with whom it may bootstrap its group. The host may have moved
// since they were given.
func (t *Tenant) Peers() map[proto.NodeID]string {
	if t.isSettled() {
		return nil
	}
	peers, s := maps.Clone(t.label.peers), &t.host.settings
	if _, isInitialMember := peers[s.ID]; isInitialMember && s.Address != "" {
		peers[s.ID] = s.Address
	}
	return peers
}

// isSettled reports whether the replica starts with its host, and has been a member. During a repair only the ticket
// shows that.
func (t *Tenant) isSettled() bool {
	if t.isAsked() {
		return false
	}
	state, err := t.storage().Load()
	return err == nil && replica.HasBeenMember(state) || t.directory.HasTicket()
}

// Directory returns where the replica keeps its files.
func (t *Tenant) Directory() replica.Directory { return t.directory }

// Configure completes the settings of a node with these Peers.
func (t *Tenant) Configure(s *replica.Settings) {
	s.Budgets, s.Account, s.Routes = t.host.Budgets, t.account, &t.Routes
	s.SendNotices, s.SetMembers, s.Driver.Balances = t.host.sendNotices, t.SetMembers, t.host.settings.BalanceLeaders
	s.ReportLostState, s.Driver.Holders = t.recordLostState, t.holders
	s.ReportOlderCopy, s.ReportCluster, s.Invitation = t.reportOlderCopy, t.noteCluster, t.invitation
	s.Core.Group, s.Procedures.Group = t.Group, t.Group
	s.Core.NeverBootstraps, s.Procedures.ReplacesLostDisk = t.label.exists, t.label.replacesLostDisk
	// The host ignores requests for a stopped replica, group 0 may have plain nodes, and no answer shows a sole initial member
	// that the network works.
	if t.Group != 0 && t.IsNew() && len(t.label.peers) > 1 {
		s.Driver.HostHasListened = t.host.hasListened
	}
	s.Core.Repairs = s.Core.Repairs && (t.isAsked() || t.removedAt() == 0) // no leader would agree
	s.Procedures.IsHosted, s.Core.GivenUp = true, t.label.givenUp()
	begins := t.beginning()
	if !begins.Joins() {
		s.Driver.Peers, s.Procedures.Peers, s.RequireExisting = nil, nil, true
	}
	s.Procedures.MayHaveLostDisk = begins.Joins() && begins != proto.ByAsking && t.label.givenUp() != proto.AnyState // one that an operator has deleted does not return unasked
	s.Begin(begins)
}

// beginning returns how the replica comes to its place. Each joins at first, so a group is bootstrapped only when all its initial members
// agree that none exists. One that has been a member does not, unless its start was asked for. Otherwise a replica that was removed
// would ask to be added again whenever its host starts.
func (t *Tenant) beginning() proto.Beginning {
	switch isSettled, hasPeers := t.isSettled(), len(t.label.peers) > 0; {
	case isSettled && hasPeers:
		return proto.AsMember
	case isSettled:
		return proto.AsEarlierWaiter
	case hasPeers:
		return proto.ByAsking
	case t.origin == byCreate:
		return proto.ByWaiting
	default:
		return proto.ByInvitation
	}
}

func (t *Tenant) storage() *store.HostedStorage {
	return store.NewHostedStorage(t.host.log, t.Group, t, t.directory.FS, t.directory.Path, t.host.settings.Log)
}

// OpenStorage returns the storage of the replica, and the ticket of a repair that has not ended, or nil. It may block.
func (t *Tenant) OpenStorage() (storage *store.HostedStorage, returning *proto.Ticket, err error) {
	switch encoded := t.label.encode(); {
	case t.IsNew():
		t.unsavedLabel = encoded
	case !bytes.Equal(encoded, t.host.log.Label(t.key())):
		err = t.writeLabel(t.label, false)
	}
	if err == nil {
		returning, err = replica.ResumeRepair(t.directory, t.host.settings.ID)
	}
	if err == nil {
		err = t.storedFindings().Check(finding.Votes)
	}
	if err != nil {
		return nil, nil, err
	}
	return t.storage(), returning, nil
}

// Damage returns an error while entries of the replica are known to be damaged.
func (t *Tenant) Damage() error { return store.DiskError(t.host.log.Damage(t.key())) }

// LogBytes returns how much of the shared log the entries of the replica take.
func (t *Tenant) LogBytes() int64 {
	own, _ := t.host.log.LiveBytes(t.key())
	return own
}

// Listen passes the requests of the group to a replica, as soon as it may vote. It may be called again.
func (t *Tenant) Listen(r *replica.Replica) {
	h := t.host
	h.mu.Lock()
	held := t.held
	t.held = (heldRequest{})
	if t.state == opening && t.replica == nil {
		t.noteChecked()
		t.replica = r
		t.abortIfOutdated() // since OpenStorage
		t.serveOrWait()
	}
	h.mu.Unlock()
	if held.request != nil {
		h.Receive(held.request, held.respond)
	}
}

// running returns the replica from its start to its end, and otherwise nil.
func (t *Tenant) running() *replica.Replica {
	t.host.mu.RLock()
	defer t.host.mu.RUnlock()
	if t.state > serving {
		return nil
	}
	return t.replica
}

// End records that the replica has stopped, or could not begin. err is nil after a clean stop. A tenant that has
// left nothing on the disk is forgotten. It may block.
func (t *Tenant) End(err error) {
	h := t.host
	if errors.Is(err, proto.ErrOlderCopy) {
		h.flushLabels()
	}
	if errors.Is(err, proto.ErrRemoved) {
		t.withdraw()
	} else {
		t.standIn()
	}
	if errors.Is(err, proto.ErrApplication) && !t.IsNew() {
		t.editRoster(func(e *proto.RosterEntry) { e.Failure = proto.Failed })
	}
	h.mu.Lock()
	held := t.held
	t.noteChecked()
	t.state, t.held, t.err = stopped, heldRequest{}, err
	refusal := t.stoppedError()
	if t.IsNew() {
		h.setTenant(t.Group, nil)
	}
	if held.request != nil && err != nil && h.closed == nil {
		refusal = finalRefusal(err)
		h.recordRefusal(t.Group, refusal)
	}
	h.mu.Unlock()
	if held.request != nil {
		held.respond(nil, refusal)
	}
}

// Ended reports whether End was called, and with which error.
func (t *Tenant) Ended() (hasEnded bool, err error) {
	t.host.mu.RLock()
	defer t.host.mu.RUnlock()
	return t.state >= stopped, t.err
}

// stoppedError has the cause only as text, because that is not the caller's. mu is held.
func (t *Tenant) stoppedError() error {
	err := fmt.Errorf("%w: the replica of group %d on host %s does not run", proto.ErrStopped, t.Group, t.host.settings.ID)
	if t.err != nil {
		err = fmt.Errorf("%w: %s", err, proto.ErrorText(t.err))
	}
	return err
}

// forwardedCallBytes is what a forwarded call counts beside its payload, for the goroutine that serves it. The first
// freeCalls of a group count only their payloads, so that even the floor of a replica lets some through.
const forwardedCallBytes, freeCalls = 8 << 10, 32

// callBytes returns what a call counts that is under way beside the tenant's others. mu is held.
func (t *Tenant) callBytes(request *proto.ForwardRequest) int {
	bytes := len(request.Payload)
	switch request.Kind {
	case proto.ForwardOutcomes: // a part of the response to a call of this host
		bytes = 0
	case proto.ForwardCommands:
		bytes += replica.GuestBytes * proto.CountListed(request.Payload)
	}
	return bytes + forwardedCallBytes*int(proto.BoolToUint(t.calls >= freeCalls))
}

// BeginForwarded returns the tenant that serves a forwarded call, or the refusal. The call has then borrowed
// memory, and [Tenant.EndForwarded] must follow.
func (h *Host) BeginForwarded(request *proto.ForwardRequest) (*Tenant, error) {
	group := proto.GroupID(request.Group)
	if isQuestion(request) {
		return nil, h.answerQuestion(group)
	}
	t := h.serving(group)
	if t == nil {
		h.mu.Lock()
		var err error
		t, err = h.openFor(group, invitation{}, false) // a forwarded call opens nothing
		h.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.forwarded.Fits(t.callBytes(request)) {
		return nil, fmt.Errorf("%w: the forwarded calls of group %d have used its share of the MemoryBytes of host %s", proto.ErrOverloaded, group, h.settings.ID)
	}
	t.forwarded.Add(t.callBytes(request))
	t.calls++
	return t, nil
}

// EndForwarded returns the memory of a forwarded call.
func (t *Tenant) EndForwarded(request *proto.ForwardRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls--
	t.forwarded.Add(-t.callBytes(request))
}
