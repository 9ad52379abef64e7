package engine

import (
	"go.uber.org/zap"

	"github.com/raft/raft/internal/replica"
)

// ExpectRestores warns if the node would refuse each restore. An operator should not learn that in an emergency.
func (n *Node) ExpectRestores() {
	if n.Replica.LacksChecker() {
		n.log.Warn("refuse all restores", zap.String("because", "admin.Options.AllowRestore is set, but "+replica.NoChecker))
	}
}

// ExpectRestores is [Node.ExpectRestores] for the present and all later replicas. One warning stands for all.
func (h *Host) ExpectRestores() {
	h.expectsRestores.Store(true)
	for _, home := range h.sortedHomes() {
		h.warnOfNoChecker(home.node)
	}
}

func (h *Host) warnOfNoChecker(n *Node) {
	if n.Replica.LacksChecker() && h.expectsRestores.Swap(false) {
		n.ExpectRestores()
	}
}
