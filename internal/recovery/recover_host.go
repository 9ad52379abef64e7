package recovery

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// HostRecovery does one host's part of the plan for some survivors.
type HostRecovery struct {
	Survivors []HostSurvivor
	Draw      func() uint64 // all random numbers
	Progress  Progress
}

// In recovers in a directory of the operating system.
func (r HostRecovery) In(ctx context.Context, hostDir string) error {
	dir, err := existingDir(hostDir)
	if err == nil {
		err = r.InDir(ctx, vfs.OS(), dir)
	}
	if err != nil {
		return fmt.Errorf("raft: cannot recover the groups of the host in %s: %w", hostDir, store.WithDiskFull(err))
	}
	return nil
}

// InDir first checks that the directory is as the survivors describe it, apart from what an earlier call has done.
func (r HostRecovery) InDir(ctx context.Context, fs vfs.FS, dir string) error {
	plan, err := Plan(r.Survivors)
	if err != nil {
		return err
	}
	present, err := InspectHostDir(ctx, fs, dir, nil)
	if err != nil {
		return err
	}
	recovered, discarded, err := r.partOf(present, plan)
	if err != nil || len(recovered)+len(discarded) == 0 {
		return err
	}
	h, err := openHost(fs, dir, hostLogOptions(r.Draw))
	if err != nil {
		return err
	}
	if err := r.change(ctx, h, recovered, discarded); err != nil {
		return errors.Join(err, h.Abandon())
	}
	return h.Close()
}

// partOf returns what is left to do for a host. If its replicas have run since they were described, other machines would follow
// another plan.
func (r HostRecovery) partOf(present HostSurvivor, plan RecoveryPlan) (recovered []proto.GroupID, discarded givenUp, err error) {
	id, discarded := present.Host, givenUp{}
	i := slices.IndexFunc(r.Survivors, func(s HostSurvivor) bool { return s.Host == id })
	if i < 0 {
		return nil, nil, fmt.Errorf("%w: host %s is not among the survivors", proto.ErrInvalidChange, id)
	}
	described, found := byGroup(r.Survivors[i]), byGroup(present)
	for _, g := range plan.Groups {
		was, is := described[g.Group], found[g.Group]
		switch isDiscarded := slices.Contains(g.Discards, id); {
		case g.Survivor != id && !isDiscarded:
		case isDiscarded && is.ReplicaSurvivor == nil:
		case is.ReplicaSurvivor != nil && g.Survivor == id && is.isRecoveredFrom(was):
		case is.ReplicaSurvivor == nil || is.findings().Set != was.findings().Set || is.Cluster != was.Cluster || is.Incarnation != was.Incarnation || is.compareLog(was) != 0:
			return nil, nil, fmt.Errorf("%w: group %d on %s has changed since it was inspected, and nothing is done: inspect all survivors again",
				proto.ErrInvalidChange, g.Group, id)
		case isDiscarded:
			discarded[g.Group] = r.giveUp(is, g)
		default:
			recovered = append(recovered, g.Group)
		}
	}
	return recovered, discarded, nil
}

// givenUp has the states of the discarded replicas.
type givenUp = map[proto.GroupID]proto.GivenUp

// giveUp gives the state of a replica to the group that the plan keeps, as far as both logs reach. A newer one may be the last copy.
func (r HostRecovery) giveUp(discarded candidate, g GroupRecovery) proto.GivenUp {
	var kept []candidate
	for _, s := range r.Survivors {
		i := slices.IndexFunc(s.Replicas, func(one ReplicaSurvivor) bool { return one.Group == g.Group })
		if i >= 0 && (s.Host == g.Survivor || g.Survivor == "") {
			if c, _ := candidateOf(s.Host, &s.Replicas[i]); c.Problem == "" && c.findings().Counts(finding.Recovery) {
				kept = append(kept, c)
			}
		}
	}
	best, heir := slices.MaxFunc(kept, compareCandidates), proto.ClusterID{Founding: discarded.members.Founding}
	if g.Survivor != "" {
		heir.Fingerprint = proto.RecoveredFingerprint(heir.Fingerprint, best.Incarnation)
	} else {
		fingerprint, _ := hex.DecodeString(best.Cluster) // a wrong one names no group
		copy(heir.Fingerprint[:], fingerprint)
	}
	return proto.GivenUp{UpTo: min(discarded.LastIndex, best.LastIndex), Line: heir.Line()}
}

func byGroup(s HostSurvivor) map[proto.GroupID]candidate {
	replicas := map[proto.GroupID]candidate{}
	for i, r := range s.Replicas {
		replicas[r.Group], _ = candidateOf(s.Host, &s.Replicas[i]) // Plan has checked them, or they are from the disk
	}
	return replicas
}

func (r HostRecovery) change(ctx context.Context, h *host.OfflineHost, recovered []proto.GroupID, discarded givenUp) error {
	err := Each(ctx, len(recovered), 1, r.Progress, func(_ context.Context, i int) error {
		replica, err := h.Group(recovered[i])
		if err == nil {
			_, err = recoverStorage(replica.Storage(), proto.Member{ID: h.ID()}, r.Draw)
		}
		return groupError(recovered[i], err)
	})
	groups, replicas := proto.SortedKeys(discarded), make([]*host.Offline, len(discarded))
	for i := 0; i < len(groups) && err == nil; i++ {
		replicas[i], err = h.Group(groups[i])
	}
	if err != nil {
		return err
	}
	return h.Discard(replicas, discarded)
}
