package host

import proto "github.com/raft/raft/internal/proto"

// HasDeleted reports whether the host's last replica of a group was deleted on purpose, and not lost.
func (h *Host) HasDeleted(group proto.GroupID) bool {
	l, err := h.label(group)
	return err == nil && l.state == labelDeleted && !l.replacesLostDisk
}
