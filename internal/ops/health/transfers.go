package health

import (
	"cmp"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/hooks"
	proto "github.com/raft/raft/internal/proto"
)

// The values of GroupTransfer.Direction.
const (
	Send    = proto.DirectionSend
	Receive = proto.DirectionReceive
	Restore = proto.DirectionRestore
)

// Waits lists the values of PeerStatus.WaitsFor that this release knows.
var Waits = []string{"turn", "state", "rate_limit", "receiver", "restore"}

// Transfer is a transfer as one node or host reports it.
type Transfer struct {
	Group raft.GroupID `json:"group"`
	Host  raft.NodeID  `json:"host"`
	raft.GroupTransfer
}

// IsRunning reports whether the transfer has figures. Otherwise it only waits.
func (t Transfer) IsRunning() bool { return t.Index != 0 || t.Done != 0 }

// Receiver returns the member that gets the snapshot.
func (t Transfer) Receiver() raft.NodeID {
	if t.Direction == Send {
		return t.Peer
	}
	return t.Host
}

// TransfersOf returns the transfers of a node.
func TransfersOf(s raft.Status) (all []Transfer) {
	for _, t := range hooks.InternalStatus(s).Transfers() {
		all = append(all, Transfer{Host: s.ID, GroupTransfer: hooks.PublicTransfer(t).(raft.GroupTransfer)})
	}
	return all
}

// TransfersOfHosts returns the transfers of all groups. Those that run come first, because thousands may wait.
func TransfersOfHosts(hosts ...raft.HostOverview) (all []Transfer) {
	for _, o := range hosts {
		for _, g := range o.Groups {
			for _, t := range g.Transfers {
				all = append(all, Transfer{g.Group, o.Status.ID, t})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Transfer) int {
		return cmp.Or(cmp.Compare(proto.BoolToUint(b.IsRunning()), proto.BoolToUint(a.IsRunning())), cmp.Compare(a.Group, b.Group))
	})
	return all
}

// Distinct omits the report of one end of a transfer if that of the other end says more. A sender knows what a
// running transfer waits for, and only a receiver knows how far its restore is.
func Distinct(all []Transfer) []Transfer {
	type end struct {
		group     raft.GroupID
		receiver  raft.NodeID
		direction string
	}
	runs := map[end]bool{}
	for _, t := range all {
		if t.IsRunning() {
			runs[end{t.Group, t.Receiver(), t.Direction}] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(t Transfer) bool {
		return t.Direction == Receive && runs[end{t.Group, t.Host, Send}] || t.WaitsFor == "restore" && runs[end{t.Group, t.Peer, Restore}]
	})
}
