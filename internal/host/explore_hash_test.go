package host_test

import (
	"encoding/binary"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Which worlds count as equal. The hash has what identity depends on: the labels, the replicas' states, the judge's
// records, and the classes of all messages so far. It omits timers, the inner state of procedures, and a leader's progress.

func hash(words ...uint64) (h uint64) {
	for _, word := range words {
		h = (h ^ word) + 0x9e3779b97f4a7c15
		h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
		h = (h ^ h>>27) * 0x94d049bb133111eb
		h ^= h >> 31
	}
	return h
}

func hashOfText[T ~string | ~[]byte](text T) (h uint64) {
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 0x100000001b3
	}
	return h
}

func flags(values ...bool) (word uint64) {
	for _, value := range values {
		word = word<<1 | proto.BoolToUint(value)
	}
	return word
}

func (w *world) hash() uint64 {
	h := hash(w.history, w.judge.history, w.round)
	for _, m := range w.machines {
		h = hash(h, m.hash())
		if w.scope.sleeps {
			h = hash(h, m.hashOfSleep())
		}
	}
	for _, f := range w.flights {
		if f.novelty != 0 {
			h = hash(h, f.novelty, flags(f.at > w.now))
		}
	}
	return hash(h, flags(w.isNoveltyDue()))
}

// isNoveltyDue reports whether the next message is the first of its class.
func (w *world) isNoveltyDue() bool {
	i := w.due()
	return i >= 0 && w.flights[i].novelty != 0
}

func (m *machine) hash() uint64 {
	r := &m.record
	h := hash(uint64(m.lives), uint64(r.knowing), r.state, hashOfText(m.host.Log().Label(uint64(group))),
		flags(m.isIsolated, m.opening != nil, m.run != nil, r.hasReplica, r.hasTombstone, r.knowsGroup, r.wasWiped))
	if m.opening != nil {
		return hash(h, uint64(len(m.opening.Peers())), flags(r.isCalled), m.hashOfDisk())
	}
	if t := m.host.Tenant(group); t != nil {
		_, err := t.Ended()
		return hash(h, flags(err != nil))
	}
	return h
}

// hashOfDisk tells apart what crashes leave to a replica that starts.
func (m *machine) hashOfDisk() uint64 {
	snapshots, _ := m.disk.List(m.opening.Directory().Path + store.SnapshotsDir)
	return hash(uint64(len(snapshots)), hashOfText(m.host.Log().Contents(uint64(group)).State))
}

// hashOfReplica is kept in the record, so that it also stands for a replica that has stopped.
func (m *machine) hashOfReplica() uint64 {
	d, _ := m.driver()
	s, known := d.Settings(), d.Learned()
	return hash(s.Incarnation, binary.BigEndian.Uint64(s.Fingerprint[:]), uint64(s.Begins), flags(s.NeverBootstraps, known.IsBound),
		uint64(d.Term()), hashOfText(d.VotedFor()), hashOfText(d.Leader()), uint64(d.Role()),
		uint64(d.Last()), uint64(d.TermAt(d.Last())), uint64(d.Commit()), uint64(d.Snapshot()),
		uint64(len(known.KnownMembers)), known.Consent.Attempt)
}

// classOf is equal for requests that differ only in rounds and the like. It is 0 for those that change nothing.
func classOf(request proto.PeerRequest) uint64 {
	h := proto.HeaderOf(request)
	ends := hash(hashOfText(h.From), hashOfText(h.To), h.Incarnation, h.Disk, h.Founding)
	switch r := request.(type) {
	case *proto.VoteRequest:
		if isQuestion(r) {
			return hash(ends, 1, uint64(r.Term))
		}
		return hash(ends, 2, uint64(r.Term), uint64(r.LastLogIndex), flags(r.PreVote))
	case *proto.Heartbeat:
		return hash(ends, 3, uint64(r.Term), uint64(r.Configuration), uint64(len(r.Members)))
	case *proto.AppendEntries:
		return hash(ends, 4, uint64(r.Term), uint64(r.PrevLogIndex), uint64(r.Entries.Size()))
	case *proto.ForwardRequest:
		if p := new(proto.Pulse); isPulse(r) && p.Unmarshal(r.Payload) == nil {
			return hash(ends, 8, classOfNotices(p.Link, p.Notices))
		}
		if r.Kind != proto.ForwardJoin && r.Kind != proto.ForwardFound {
			return 0
		}
		return hash(ends, 5, hashOfText(r.Payload))
	case *proto.InstallSnapshot:
		return hash(ends, 6, uint64(r.Term))
	default:
		return hash(ends, 7)
	}
}

func classOfAnswer(request proto.PeerRequest, response proto.PeerResponse, err error) uint64 {
	switch r := response.(type) {
	case nil:
		return hash(1, uint64(proto.CodeOf(err)))
	case *proto.VoteResponse:
		return hash(2, r.Incarnation, uint64(r.Term), flags(r.VoteGranted))
	case *proto.ForwardResponse:
		if a := new(proto.PulseAnswer); isPulse(request) && a.Unmarshal(r.Payload) == nil {
			return hash(5, classOfNotices(a.Link, a.Notices))
		}
		return hash(3, uint64(r.Code), hashOfText(r.Payload))
	default:
		term, incarnation, _ := proto.ResponderOf(r)
		return hash(4, incarnation, uint64(term))
	}
}
