package raft

import (
	"cmp"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	"github.com/raft/raft/internal/host/overview"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// HostStatus is what a host knows about itself at one moment. [Host.Overview] adds the health of each group.
type HostStatus struct {
	ID       NodeID     `json:"id"`
	Draining bool       `json:"draining,omitempty"` // see [Host.Drain]
	Peers    []HostPeer `json:"peers,omitempty"`    // the hosts with which it shares groups other than 0, sorted by ID

	Groups     int `json:"groups"`     // replicas, including stopped ones
	Leading    int `json:"leading"`    // replicas that lead
	Asleep     int `json:"asleep"`     // replicas that sleep
	Leaderless int `json:"leaderless"` // replicas that are running or starting, and know no leader
	Stopped    int `json:"stopped"`    // replicas that have stopped, or could not start

	MemoryBytes  int64 `json:"memory_bytes"`   // in use, of HostConfig.MemoryBytes
	LogBytes     int64 `json:"log_bytes"`      // in use, of HostConfig.LogBytes
	LogFileBytes int64 `json:"log_file_bytes"` // the size of the log's files

	// DiskFreeBytes and DiskBytes are as in Status.
	DiskFreeBytes uint64 `json:"disk_free_bytes,omitempty"`
	DiskBytes     uint64 `json:"disk_bytes,omitempty"`

	// Busiest lists up to ten groups that have had the most entries and reads lately.
	Busiest []GroupLoad `json:"busiest,omitempty"`

	// Troubled lists up to ten groups: first those that stopped with an error, then those over their share of LogBytes,
	// then those without a leader.
	Troubled []GroupTrouble `json:"troubled,omitempty"`
}

// GroupTrouble says what is wrong with a replica. The words may change between releases.
type GroupTrouble struct {
	Group  GroupID `json:"group"`
	Reason string  `json:"reason"`
}

// GroupLoad says how busy a replica is.
type GroupLoad struct {
	Group            GroupID `json:"group"`
	EntriesPerSecond float64 `json:"entries_per_second"` // applied entries, as a moving average over about ten seconds
	ReadsPerSecond   float64 `json:"reads_per_second"`   // reads of any level on this replica, likewise
}

func (l GroupLoad) total() float64 { return l.EntriesPerSecond + l.ReadsPerSecond }

// HostPeer is what a host knows about another host.
type HostPeer struct {
	ID       NodeID `json:"id"`
	Absent   bool   `json:"absent,omitempty"` // it does not answer, or the disk of either host is stalled
	Draining bool   `json:"draining,omitempty"`
}

const maxListed = 10 // troubled groups, and busy ones

// Status returns what the host knows, without waiting for a replica. Before the start only the ID is set.
func (h *Host) Status() HostStatus {
	shared := h.engine.Shared()
	if shared == nil {
		return HostStatus{ID: h.config.ID}
	}
	return h.statusOf(shared.Tenants())
}

func (h *Host) statusOf(tenants []*host.Tenant) HostStatus {
	s, shared := HostStatus{ID: h.config.ID}, h.engine.Shared()
	if shared == nil {
		return s
	}
	log := shared.Log()
	_, s.LogBytes = log.LiveBytes(0)
	s.LogFileBytes, s.MemoryBytes = log.FileBytes(), shared.Budgets.MemoryBytes()
	s.DiskFreeBytes, s.DiskBytes = shared.Volume()
	s.Draining = shared.IsDraining()
	for _, l := range shared.Links() {
		s.Peers = append(s.Peers, HostPeer{l.Peer, l.IsAbsent, l.IsDraining && !l.IsAbsent})
	}
	h.countGroups(&s, tenants)
	return s
}

func (h *Host) countGroups(s *HostStatus, tenants []*host.Tenant) {
	var failed, long, leaderless []GroupTrouble
	now := h.engine.Now()
	for _, t := range tenants {
		var leadership Leadership
		if n, ok := h.Node(t.Group); ok {
			leadership = n.Leader()
			s.Asleep += int(proto.BoolToUint(n.replica.IsAsleep()))
			s.noteLoad(GroupLoad{t.Group, n.replica.Meters.EntriesPerSecond(now), n.replica.Meters.ReadsPerSecond(now)})
		}
		s.Groups++
		switch hasEnded, err := t.Ended(); {
		case hasEnded:
			s.Stopped++
			if err != nil {
				failed = append(failed, GroupTrouble{t.Group, "it has stopped: " + proto.ErrorText(err)})
				continue
			}
		case leadership.IsSelf:
			s.Leading++
		case leadership.Leader == "":
			s.Leaderless++
			leaderless = append(leaderless, GroupTrouble{t.Group, "it knows no leader"})
			continue
		}
		if t.HasUsedLogShare() {
			long = append(long, GroupTrouble{t.Group, overview.LongLogReason})
		}
	}
	all := append(append(failed, long...), leaderless...)
	s.Troubled = append(s.Troubled, all[:min(len(all), maxListed)]...)
}

func (s *HostStatus) noteLoad(load GroupLoad) {
	place, _ := slices.BinarySearchFunc(s.Busiest, load, func(a, b GroupLoad) int {
		return cmp.Or(cmp.Compare(b.total(), a.total()), cmp.Compare(a.Group, b.Group))
	})
	if load.total() > 0 && place < maxListed {
		s.Busiest = slices.Insert(s.Busiest[:min(len(s.Busiest), maxListed-1)], place, load)
	}
}

// HostOverview is the health of a host and of all its groups, as far as its replicas know.
type HostOverview struct {
	Status  HostStatus `json:"status"`
	Address string     `json:"address,omitempty"` // as in its HostConfig
	Zone    string     `json:"zone,omitempty"`    // likewise

	// Readiness says whether this host is ready. A rolling update may continue once all hosts are. After the two checks
	// below come those of [Status.Readiness], for all replicas that are neither joining nor removed. They leave out a
	// group in which the application has failed on so many replicas that no majority is left.
	//
	//	host      the host is running
	//	replicas  it has a replica, lacks none that a group depends on, and the groups that it leads have their
	//	          voters; omitted with ReadyOptions.WithoutLeader
	Readiness Readiness `json:"readiness"`

	// KnowsReplicas says that the host has no doubt about which replicas it should have. If the check "replicas" fails
	// nevertheless, that is about the groups in Groups.
	KnowsReplicas bool `json:"knows_replicas"`

	// Groups has all replicas, in the order of the constants of [GroupState].
	Groups []GroupStatus `json:"groups"`
}

// Overview reports on all replicas without waking any.
func (h *Host) Overview(options ReadyOptions) HostOverview {
	judged := h.engine.Overview(proto.ReadyOptions(options))
	o := HostOverview{Status: h.statusOf(judged.Tenants), Readiness: readinessOf(judged.Readiness), Groups: make([]GroupStatus, len(judged.Groups))}
	o.Address, o.Zone = h.config.Address, h.config.Zone
	o.KnowsReplicas = !(judged.Findings.Set &^ finding.Unused).Bars(finding.Readiness)
	ids := make([]NodeID, 0, 4*len(judged.Groups)) // one array for all groups
	clone := func(members []NodeID) []NodeID {
		if len(members) == 0 {
			return nil
		}
		ids = append(ids, members...)
		return slices.Clip(ids[len(ids)-len(members):])
	}
	for i, g := range judged.Groups {
		o.Groups[i] = GroupStatus{
			Group: g.Group, State: GroupState(g.State), Reason: g.Reason, Causes: g.Causes,
			Leader: g.Leader, Term: g.Term, AppliedIndex: g.AppliedIndex, Asleep: g.Asleep, EntriesPerSecond: g.EntriesPerSecond,
			ReadsPerSecond: g.ReadsPerSecond, SnapshotBytes: g.SnapshotBytes, LogBytes: g.LogBytes, SizeBytes: h.sizeOf(g),
			Fingerprint: g.Fingerprint, Founding: g.Founding, OtherCluster: clone(g.OtherCluster),
			Voters: clone(g.Voters), Learners: clone(g.Learners), Changing: g.Changing, Promoting: g.Promoting,
			Witness: h.witnessOf(g), WitnessBytes: g.WitnessBytes, OneCopySince: g.OneCopySince,
			RetainedFrom: g.RetainedFrom, RetentionLost: g.RetentionLost,
			Damaged: g.Damaged, LastRepair: g.LastRepair, Transfers: convertAll(g.Transfers, publicTransfer),
		}
	}
	return o
}

// sizeOf returns GroupStatus.SizeBytes. A durable state machine keeps no snapshot, or one of a state that is long gone.
func (h *Host) sizeOf(g overview.GroupStatus) uint64 {
	if n, ok := h.Node(g.Group); !ok || n.isDurable || n.config.Witness || g.Findings.Has(finding.Starting|finding.Stopped) {
		return 0
	}
	return g.SnapshotBytes + uint64(max(0, g.LogBytes))
}

// witnessOf returns GroupStatus.Witness. The members do not tell what a replica is that they lack.
func (h *Host) witnessOf(g overview.GroupStatus) NodeID {
	if id := h.config.ID; !slices.Contains(g.Voters, id) && !slices.Contains(g.Learners, id) {
		if n, ok := h.Node(g.Group); ok && n.config.Witness {
			return id
		}
	}
	return g.Witness
}

// GroupStatus is one replica in a [HostOverview]. [Status] explains the fields that both have.
type GroupStatus struct {
	Group  GroupID    `json:"group"`
	State  GroupState `json:"state"`
	Reason string     `json:"reason,omitempty"` // why it is not healthy; the words may change between releases
	Causes []Cause    `json:"causes,omitempty"`

	Leader           NodeID  `json:"leader"`
	Term             Term    `json:"term"`
	AppliedIndex     Index   `json:"applied_index"`
	Asleep           bool    `json:"asleep,omitempty"`
	EntriesPerSecond float64 `json:"entries_per_second"` // see [GroupLoad]
	ReadsPerSecond   float64 `json:"reads_per_second"`

	Fingerprint  string   `json:"fingerprint,omitempty"`
	Founding     string   `json:"founding,omitempty"`
	OtherCluster []NodeID `json:"other_cluster,omitempty"`

	Voters   []NodeID `json:"voters,omitempty"` // including those that are Leaving
	Learners []NodeID `json:"learners,omitempty"`
	Changing bool     `json:"changing,omitempty"` // these members are joint, or not known to be committed

	// Promoting is a learner to which this leader means to give a vote, or the role of another member.
	Promoting NodeID `json:"promoting,omitempty"`

	SnapshotBytes uint64 `json:"snapshot_bytes"`
	LogBytes      int64  `json:"log_bytes"` // its part of HostStatus.LogBytes

	// SizeBytes is roughly what a copy of the replica takes. It is 0 if the host does not know that: for a
	// [DurableStateMachine], a witness, and a replica that does not run.
	SizeBytes uint64 `json:"size_bytes,omitempty"`

	// Witness is the member that is a witness. A witness names its own host even if it is no member.
	Witness      NodeID    `json:"witness,omitempty"`
	WitnessBytes uint64    `json:"witness_bytes,omitempty"`
	OneCopySince time.Time `json:"one_copy_since,omitzero"`

	RetainedFrom  Index `json:"retained_from,omitempty"`
	RetentionLost bool  `json:"retention_lost,omitempty"`

	Damaged    bool      `json:"damaged,omitempty"` // the last scrub of its files has found a problem
	LastRepair time.Time `json:"last_repair,omitzero"`

	// Transfers lists the snapshots that the replica receives, restores, sends or has yet to send.
	Transfers []GroupTransfer `json:"transfers,omitempty"`
}

// GroupTransfer is the part of one replica in the transfer of a snapshot. Its Index is 0 while a leader sends nothing.
type GroupTransfer struct {
	SnapshotTransfer
	Direction string `json:"direction"`           // "send", "receive" or "restore"
	WaitsFor  string `json:"waits_for,omitempty"` // as in PeerStatus; only the sender knows it
}

// GroupState is the health of a replica and its group in one word. Later releases may add states.
type GroupState string

// The states, the most urgent first.
const (
	GroupStopped    GroupState = "stopped"    // the replica is not running, and its group may depend on it
	GroupUnready    GroupState = "unready"    // it is starting, or knows a leader and fails a check of Status.Readiness
	GroupLeaderless GroupState = "leaderless" // it knows no leader
	GroupDegraded   GroupState = "degraded"   // it is ready, but it or another member needs attention
	GroupJoining    GroupState = "joining"    // it is new to its group, replaces no lost replica, and has not caught up yet
	GroupRemoved    GroupState = "removed"    // its group has removed it, so it can be deleted
	GroupHealthy    GroupState = "healthy"
)
