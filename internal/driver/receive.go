package driver

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/standing"
	proto "github.com/raft/raft/internal/proto"
)

// Messages of peers. The core decides which of them count. The parts learn from them what else they need.

func (d *Driver) receiveRequest(e *core.RequestReceived) {
	switch r := e.Request.(type) {
	case *proto.AppendEntries:
		d.receiveEntries(r, e)
	case *proto.Heartbeat:
		d.receiveHeartbeat(r, e)
	case *proto.VoteRequest:
		d.receiveVoteRequest(r, e)
	case *proto.ForwardRequest:
		d.receiveCall(r, e)
	case *proto.InstallSnapshot:
		was := feed.BeforeSnapshot(&d.turn)
		if _, isAccepted := d.deliver(e); isAccepted {
			d.recordRetention(d.feed.NoteSnapshot(&d.turn, was, *proto.RetainedIn(r), nil))
		}
	case *proto.TimeoutNow:
		isOfLeader := follows(&d.turn, r.From, r.Term)
		if _, isAccepted := d.deliver(e); isAccepted && isOfLeader {
			d.leading.NoteHandover(&d.turn, r.HasFailed)
		}
	default:
		d.deliver(e)
	}
}

// offer passes a request to the core, and answers it if the core refuses it.
func (d *Driver) offer(e *core.RequestReceived) (proto.PeerResponse, error) {
	t := &d.turn
	before, wasNew := d.beginStep(), t.IsNew()
	response, err := d.core.ReceiveRequest(t.Now, e)
	d.endStep(before)
	d.recordInviter(standing.InviterIn(t, e.Request, err))
	if _, isCall := e.Request.(*proto.ForwardRequest); wasNew && isCall && d.leading.HasFirstTurn(t) { // a vote request shows that another has been faster
		d.step(core.FirstTurnGiven{})
	}
	if err != nil {
		d.peers.Refuse(t, e, err)
	}
	return response, err
}

func (d *Driver) recordInviter(inviter *standing.Inviter) {
	if inviter != nil {
		d.core.Remember(inviter.Write)
	}
}

// deliver is offer for a request that only members of this node's cluster may make.
func (d *Driver) deliver(e *core.RequestReceived) (response proto.PeerResponse, isAccepted bool) {
	response, err := d.offer(e)
	switch {
	case err == nil:
		d.peers.NoteRequest(&d.turn, e.Request)
		return response, true
	case errors.Is(err, proto.ErrOtherDisk):
		d.noteRequestOfOtherIncarnation(e.Request)
	}
	return nil, false
}

// noteRequestOfOtherIncarnation learns from a request that was meant for another incarnation of this node.
func (d *Driver) noteRequestOfOtherIncarnation(request proto.PeerRequest) {
	t, h := &d.turn, proto.HeaderOf(request)
	if proto.ShowsElection(h) && h.Disk != proto.AwaitedIncarnation { // that one counts on none
		d.standing.NoteMissed(t)
		d.core.NoteHeir(standing.ClusterOf(h))
	}
	beat, isBeat := request.(*proto.Heartbeat)
	if !isBeat || proto.CheckRequest(beat) != nil {
		return
	}
	incarnation, isListed := proto.FindIncarnation(beat.Members, t.ID())
	d.peers.NoteLeaderOfLostDisk(t, h, beat.LeaderAddress, isListed && incarnation != proto.AwaitedIncarnation && beat.Cluster == t.Settings().Cluster)
	if h.Disk == d.settings.StateFromDisk { // the finding is about the state, and not about the incarnation
		d.comparison.NoteFinding(h.From, beat.DiffersAt)
	}
}

// follows reports whether the sender of a message is this node's leader.
func follows(t *part.Turn, sender proto.NodeID, term proto.Term) bool {
	return t.Leader() == sender && t.Term() == term
}

// receiveEntries passes on as many of a leader's entries as the disk has space for.
func (d *Driver) receiveEntries(r *proto.AppendEntries, e *core.RequestReceived) {
	t := &d.turn
	if proto.CheckRequest(r) != nil { // the core refuses it
		d.deliver(e)
		return
	}
	fresh := t.FreshEntries(r)
	taken, cost := d.room.Fit(fresh, r.LeaderCommit)
	lacksSpace := taken.Len() < fresh.Len()
	if lacksSpace {
		short := *r
		short.Entries = proto.EntriesUpTo(r.Entries, fresh.First()-1+proto.Index(taken.Len()))
		e = &core.RequestReceived{Request: &short, Respond: e.Respond}
	}
	response, isAccepted := d.deliver(e)
	if !isAccepted || !follows(t, r.From, r.Term) {
		return
	}
	d.lag.Raise(r.LeaderCommit)
	ack, _ := response.(*proto.AppendResponse)
	if ack == nil || !ack.Success {
		return
	}
	d.room.Pay(cost)
	if t.Applied < t.Log().Compacted().Index {
		d.state.NoteSkipped(t, taken, d.room.Pressure(t, d.state.Stored(t)))
	}
	ack.DiskFull = lacksSpace
	if !d.lag.IsConfirmed() && t.Log().Matches(r.LeaderCommit, r.Term) {
		d.lag.Confirm(r.LeaderCommit)
	}
	if lacksSpace { // the leader sends the log, so an incomplete snapshot only takes space
		d.core.DiscardPartial()
	}
}

func (d *Driver) receiveHeartbeat(beat *proto.Heartbeat, e *core.RequestReceived) {
	t, term := &d.turn, d.core.Term()
	response, isAccepted := d.deliver(e)
	if !isAccepted {
		return
	}
	d.standing.NoteHeartbeat(beat, term)
	d.peers.NoteHeartbeat(t, beat, term)
	if follows(t, beat.From, beat.Term) {
		answer, _ := response.(*proto.HeartbeatResponse)
		d.readLeaderReport(beat, answer)
	}
}

func (d *Driver) receiveVoteRequest(r *proto.VoteRequest, e *core.RequestReceived) {
	t := &d.turn
	if proto.AsksForIncarnation(r) {
		d.receiveQuestion(r, e)
		return
	}
	response, isAccepted := d.deliver(e)
	if !isAccepted {
		return
	}
	d.sleep.Resume(t, r.From)
	if answer, ok := response.(*proto.VoteResponse); ok && r.PreVote {
		answer.Dismissal = d.members.Dismissal(t, r.From)
	}
	if r.Transfer && r.Term == t.Term() && t.Leader() == "" { // a late one says nothing about the leader since
		d.leading.NoteSuccessor(t, r.From, r.LastLogIndex < t.Log().Last() && t.Log().Matches(r.LastLogIndex, r.LastLogTerm))
	}
}

// receiveQuestion answers a leader that asks for the incarnation of this node.
func (d *Driver) receiveQuestion(r *proto.VoteRequest, e *core.RequestReceived) {
	t := &d.turn
	if err := standing.CheckMayBeAdded(t, r); err != nil {
		d.peers.Refuse(t, e, err)
		return
	}
	if _, err := d.offer(e); err != nil || t.Configuration().Index > 0 {
		return
	}
	d.core.NoteHeir(standing.ClusterOf(r.Header))
	if r.Added > 0 { // the vacancy may be for a lost incarnation too
		d.standing.NoteMissed(t)
		d.peers.NoteLeaderOfLostDisk(t, r.Header, r.Address, r.Cluster == t.Settings().Cluster)
	}
}

func (d *Driver) receiveCall(call *proto.ForwardRequest, e *core.RequestReceived) {
	switch t := &d.turn; {
	case call.Kind == proto.ForwardStatus && t.Settings().Fingerprint == [16]byte{}:
		t.Answer(e.Respond, nil, fmt.Errorf("%w: %s has no data, and waits to be added", proto.ErrOtherDisk, t.ID()))
	case call.Kind == proto.ForwardProbe:
		d.peers.AnswerProbe(t, call, e.Respond)
	case call.Kind == proto.ForwardFound:
		_, _ = d.offer(e) // the core answers it
	default:
		if _, isAccepted := d.deliver(e); isAccepted {
			d.serveCall(call, e.Respond)
		}
	}
}

// serveCall answers the call of a member. For a command it only says whether this node leads, so that Node.HandleForward can
// propose it here.
func (d *Driver) serveCall(call *proto.ForwardRequest, respond proto.Responder) {
	t := &d.turn
	switch call.Kind {
	case proto.ForwardChecksum:
		d.record(d.comparison.Serve(t, call, respond))
		d.record(d.comparison.Believe(t))
		return
	case proto.ForwardStatus, proto.ForwardOutcomes, proto.ForwardServed:
		t.Answer(respond, new(proto.ForwardResponse), nil)
		return
	}
	d.pace.ExpectWaiters(t, call.From)
	switch {
	case !proto.IsKnownCall(call.Kind):
		t.Answer(respond, nil, fmt.Errorf("%w: node %s does not serve forwarded calls of kind %d", proto.ErrUnsupported, t.ID(), call.Kind))
	case !t.Serves():
		t.Answer(respond, proto.NewForwardResponse(proto.Result{}, t.NotLeader()), nil)
	case call.Kind == proto.ForwardReadIndex:
		d.reads.Serve(d.readFacts(), call, respond)
	default:
		t.Answer(respond, new(proto.ForwardResponse), nil)
	}
}

// receiveResult passes the result of a request to whoever has made it.
func (d *Driver) receiveResult(e *core.ResponseReceived) {
	t := &d.turn
	vote, isVote := e.Request.(*proto.VoteRequest)
	_, isBeat := e.Request.(*proto.Heartbeat)
	call, isCall := e.Request.(*proto.ForwardRequest)
	switch {
	case isCall && call.Kind == proto.ForwardChecksum:
		d.record(d.comparison.Answered(t, e))
	case isCall && call.Kind == proto.ForwardProbe:
		d.peers.NoteProbed(t, call, e)
	case isCall && call.Kind == proto.ForwardStatus:
		d.peers.NoteSurveyed(e)
	case isCall:
		d.reads.Answered(d.readFacts(), call, e)
	case proto.AsksForIncarnation(e.Request):
		d.members.Answered(d.memberFacts(), vote.LastLogIndex, e)
		d.changeMembers()
	case e.Response != nil:
		d.receiveResponse(e)
	case isVote:
		d.report(e)
		d.peers.NoteVoteFailed(t, e)
	case isBeat:
		d.noteRefusal(e.From, e.Err)
		noteFailure(t, e.From, e.Term)
		d.report(e)
	default:
		d.report(e)
	}
}

// report passes the result of one of its requests to the core.
func (d *Driver) report(e *core.ResponseReceived) core.Receipt {
	before := d.beginStep()
	receipt := d.core.ReceiveResponse(d.turn.Now, e)
	d.endStep(before)
	return receipt
}

func (d *Driver) receiveResponse(e *core.ResponseReceived) {
	t := &d.turn
	term, _, _ := proto.ResponderOf(e.Response)
	p := t.Follower(e.From)
	if e.Term != t.Term() || term != e.Term { // it is no answer to this leader
		p = nil
	}
	var answered uint64
	if p != nil {
		answered = p.Answered()
		if ack, ok := e.Response.(*proto.AppendResponse); ok && ack.Success {
			d.pace.TimeAck(t, p, ack.Match)
			if ack.Match > p.Match() {
				p.AdvancedAt = t.Now
			}
		}
	}
	receipt := d.report(e)
	d.peers.NoteResponse(t, e, receipt)
	switch r := e.Response.(type) {
	case *proto.AppendResponse:
		if receipt.Counts && p != nil && r.Success {
			d.noteAck(p, r.DiskFull)
		}
	case *proto.HeartbeatResponse:
		if beat, ok := e.Request.(*proto.Heartbeat); ok && receipt.Counts && p != nil {
			d.readFollowerReport(p, beat, r, answered)
		}
	case *proto.VoteResponse:
		if r.Dismissal > 0 && r.Term <= proto.MaxTerm {
			d.step(core.Dismissed{By: e.From, At: proto.EntryID{Index: r.Dismissal, Term: r.Term}})
		}
	case *proto.TimeoutNowResponse:
		d.leading.NoteAnswer(t, e.From, r)
	}
}

func (d *Driver) noteAppendLost(e core.AppendLost) {
	d.noteRefusal(e.To, e.Err)
	if p := d.turn.Follower(e.To); p != nil && d.sleep.RestsUntil(p.ID()) == core.Never && !p.AwaitsAck() {
		return // an empty stream has broken, as have those of all other sleepers
	}
	noteFailure(&d.turn, e.To, e.Term)
	d.step(e)
}

// noteRefusal records that a member refuses a leader's requests because it has another incarnation, or is of another cluster.
func (d *Driver) noteRefusal(from proto.NodeID, err error) {
	d.peers.NoteRefusing(&d.turn, from, err)
	if d.core.NoteOtherIncarnation(d.turn.Now, from, err) {
		d.peers.Reject(&d.turn, from, err)
	}
}
