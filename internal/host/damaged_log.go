package host

import (
	"cmp"
	"errors"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// A damaged record may hide a vote or an entry of any group. A host that finds one at its start therefore trusts its log
// only for which groups it has had. Each replica starts as a damaged one, which promises nothing, and asks its leader for
// a repair. The files of the log stay as they are until the first write, which normally follows the consent of a leader.

// ScrubLog reads the log, and returns the damage of its records. The writer then rewrites them from what the host knows.
func (h *Host) ScrubLog(pace vfs.Pace) error {
	err := store.DiskError(h.log.Scrub(pace))
	if store.IsDamage(err) {
		h.env.WakeWriter()
	}
	return err
}

// openOrRepairLog is openLog. With Settings.Repairs it also opens a log with damaged records, and returns that damage.
func openOrRepairLog(s Settings) (log *wal.Shared, damage, err error) {
	log, damage = openLog(s)
	if !s.Repairs || !store.IsDamage(damage) || errors.Is(damage, errLogIsMissing) {
		return log, nil, damage
	}
	log, err = wal.OpenRemains(s.FS, s.Dir, s.Log, damage, func(remains *wal.Remains) error { return chooseRemains(s, remains, damage) })
	return log, damage, store.DiskError(err)
}

// chooseRemains decides what the new log says about each group. It returns damage if no repair can follow.
func chooseRemains(s Settings, remains *wal.Remains, damage error) error {
	names, err := groupDirs(s.FS, s.Dir)
	if err != nil {
		return err
	}
	latestDirs := map[uint64]uint64{}
	for _, name := range names {
		group, generation, _ := parseDirName(name)
		key := uint64(group)
		latestDirs[key] = max(latestDirs[key], generation)
		if _, isRead := remains.Keys[key]; !isRead {
			remains.Keys[key] = wal.KeyRemains{}
		}
	}
	if remains.Owner == nil && len(remains.Keys) == 0 || hasOnlyLoneReplicas(remains) { // it may not be a host's, or has the last copies
		return damage
	}
	if remains.Owner == nil {
		remains.Owner = []byte(cmp.Or(ownerInStates(remains), s.ID))
	}
	for _, key := range proto.SortedKeys(remains.Keys) {
		k := remains.Keys[key]
		l, err := decodeLabel(k.Label)
		if err != nil {
			return errors.Join(damage, err)
		}
		switch l = l.afterDamage(k, latestDirs[key]); l.state {
		case labelLive:
			remains.Keys[key] = wal.KeyRemains{Label: l.encode(), State: k.State, Last: max(k.Last, 1)}
		case labelDeleted:
			remains.Keys[key] = wal.KeyRemains{Label: l.encode()}
		default:
			delete(remains.Keys, key)
		}
	}
	return nil
}

// ownerInStates returns the host that the hard states of the replicas name, or "" if none can be read.
func ownerInStates(remains *wal.Remains) proto.NodeID {
	for _, key := range proto.SortedKeys(remains.Keys) {
		var state proto.HardState
		if proto.UnmarshalHardState(&state, remains.Keys[key].State) == nil {
			return state.ID
		}
	}
	return ""
}

// afterDamage returns the label of a group whose later labels may be lost, or the zero value if the host is to forget it. The
// directories are a second record: a replica makes one once its group has begun, and a deletion removes it.
func (l label) afterDamage(k wal.KeyRemains, latestDir uint64) label {
	if latestDir > l.generation || !l.hasReplica() && k.State != nil {
		l = label{generation: max(latestDir, l.generation+1), state: labelLive, exists: l.generation > 0}
	}
	s, _ := stateOf(k)
	l.exists = l.exists || k.Last > 1 || latestDir > 0
	switch {
	case !l.exists:
		return label{}
	case l.state == labelDeleted:
	case !s.Removed && (latestDir == l.generation || isLone(s)): // no leader could open a sole member again
		l.state = labelLive // its activation may be lost
	default: // no leader would repair it, or its tombstone is lost, or it had no file to keep
		var spare proto.Index // of its state; one that was a member may have entries that a survivor lacks
		if s.Removed {
			spare = max(proto.Index(k.Last), lastConfiguration(s).Index)
		}
		l = l.discard(proto.GivenUp{UpTo: spare, Line: proto.ClusterID{Fingerprint: s.Fingerprint, Founding: foundingOf(s)}.Line()})
		l.replacesLostDisk = true
	}
	return l
}

// hasOnlyLoneReplicas reports whether there are replicas, and none of them has another member.
func hasOnlyLoneReplicas(remains *wal.Remains) bool {
	var areLone []bool
	for _, key := range proto.SortedKeys(remains.Keys) {
		if s, isKnown := stateOf(remains.Keys[key]); isKnown {
			areLone = append(areLone, isLone(s))
		}
	}
	return len(areLone) > 0 && !slices.Contains(areLone, false)
}

// stateOf returns the last hard state of a group that can be read, or the zero value.
func stateOf(k wal.KeyRemains) (s proto.HardState, isKnown bool) {
	if proto.UnmarshalHardState(&s, k.State) != nil {
		return proto.HardState{}, false
	}
	return s, true
}

// isLone reports whether the last configuration of a replica has one member.
func isLone(s proto.HardState) bool {
	c := lastConfiguration(s)
	return len(c.Members)+len(c.Vacancies) == 1
}
