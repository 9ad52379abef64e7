package fleet

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/plan"
)

// How the planner learns what the hosts have.

// encodedReport has no Report if the planner has one with this Hash.
type encodedReport struct {
	Hash   uint64
	Report []byte
}

// wireReport is a plan.Report with a list in place of its map, so that equal ones have equal bytes.
type wireReport struct {
	Overview raft.HostOverview
	Replicas []wireReplica
	Trouble  string
}

type wireReplica struct {
	Group raft.GroupID
	plan.Replica
}

// serveReport leaves out all that changes while nothing is to be done.
func (f *Fleet) serveReport(_ context.Context, known uint64) (encodedReport, error) {
	o := f.host.Overview(raft.ReadyOptions{})
	if f.ctx.Err() != nil || o.Readiness[0].Failure != "" { // its replicas would seem to have failed
		return encodedReport{}, errors.New(cmp.Or(o.Readiness[0].Failure, "it is stopping"))
	}
	r := wireReport{Overview: raft.HostOverview{Status: raft.HostStatus{Draining: o.Status.Draining}, Address: o.Address, Zone: o.Zone, Groups: o.Groups}}
	for i, g := range o.Groups {
		o.Groups[i] = raft.GroupStatus{
			Group: g.Group, State: g.State, Reason: g.Reason, Causes: g.Causes, Leader: g.Leader, Term: g.Term, AppliedIndex: min(1, g.AppliedIndex),
			Fingerprint: g.Fingerprint, Founding: g.Founding, Voters: g.Voters, Learners: g.Learners, Changing: g.Changing, Promoting: g.Promoting,
		}
		if replica := f.describeReplica(g); replica != (plan.Replica{}) {
			r.Replicas = append(r.Replicas, wireReplica{g.Group, replica})
		}
	}
	if err := f.storeTrouble(); err != nil {
		r.Trouble = err.Error()
	}
	encoded, err := encode(r)
	if hash := xxhash.Sum64(encoded); hash != known {
		return encodedReport{hash, encoded}, err
	}
	return encodedReport{Hash: known}, err
}

func (f *Fleet) describeReplica(g raft.GroupStatus) (r plan.Replica) {
	r.IsDamaged = f.store().IsInDamaged(g.Group)
	if m := f.store().Machine(g.Group); m != nil {
		h := m.Header()
		r.HasEnded = h.IsClosed && h.Events == 0 && !slices.Contains(g.Causes, raft.CauseDiverged)
		if g.Leader == f.config.Host.ID || g.Leader == "" {
			r.EventBytes = h.EventBytes
		}
		r.Table = h.Table
	}
	return r
}

// surveyor keeps the last report of each host.
type surveyor struct {
	mu   sync.Mutex // guards last, and the results of askAll
	last map[raft.NodeID]hashedReport
}

type hashedReport struct {
	hash uint64
	*plan.Report
}

func (s *surveyor) askAll(ctx context.Context, f *Fleet, state *catalog.State, members []raft.Member) (reports map[raft.NodeID]*plan.Report, silences map[raft.NodeID]string) {
	ids := f.allHosts(state)
	for _, m := range members {
		if _, isRecorded := state.Hosts[m.ID]; !isRecorded {
			ids = append(ids, m.ID)
		}
	}
	reports, silences = map[raft.NodeID]*plan.Report{}, map[raft.NodeID]string{}
	earlier := maps.Clone(s.last)
	s.last = map[raft.NodeID]hashedReport{}
	_ = each(ids, len(ids), func(id raft.NodeID) error {
		r, err := askHost(ctx, f, id, earlier[id])
		s.mu.Lock()
		defer s.mu.Unlock()
		if err != nil {
			silences[id] = err.Error()
		} else {
			s.last[id], reports[id] = r, r.Report
		}
		return nil
	})
	return reports, silences
}

// askHost begins with a small call, so that a silent host is found soon, and a large report has time.
func askHost(ctx context.Context, f *Fleet, id raft.NodeID, earlier hashedReport) (hashedReport, error) {
	if err := f.ping(ctx, id); err != nil {
		return earlier, err
	}
	answer, err := ask[encodedReport](ctx, f, id, 30, callReport, earlier.hash)
	if err != nil || answer.Report == nil {
		return earlier, err
	}
	r, err := decode[wireReport](answer.Report)
	report := &plan.Report{Overview: r.Overview, Replicas: map[raft.GroupID]plan.Replica{}, Trouble: r.Trouble}
	for _, replica := range r.Replicas {
		report.Replicas[replica.Group] = replica.Replica
	}
	return hashedReport{answer.Hash, report}, err
}
