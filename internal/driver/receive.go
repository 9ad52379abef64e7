package driver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/addresses"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// Messages of peers. The core decides which of them count. The driver learns from them what else it needs.

func (d *Driver) receiveRequest(now time.Duration, e *core.RequestReceived) {
	switch r := e.Request.(type) {
	case *proto.AppendEntries:
		d.receiveEntries(now, r, e)
	case *proto.Heartbeat:
		d.receiveHeartbeat(now, r, e)
	case *proto.VoteRequest:
		d.receiveVoteRequest(now, r, e)
	case *proto.ForwardRequest:
		d.receiveCall(now, r, e)
	case *proto.TimeoutNow:
		d.receiveTimeoutNow(now, r, e)
	default:
		d.deliver(now, e)
	}
}

// offer passes a request to the core, and answers it if the core refuses it.
func (d *Driver) offer(now time.Duration, e *core.RequestReceived) (proto.PeerResponse, error) {
	before, wasNew := d.beginStep(now), d.core.IsNew()
	response, err := d.core.ReceiveRequest(now, e)
	d.endStep(now, &before)
	if _, isCall := e.Request.(*proto.ForwardRequest); wasNew && isCall { // a vote request shows that another has been faster
		d.giveFirstTurn(now)
	}
	if err != nil {
		d.refuse(now, proto.HeaderOf(e.Request).From, e.Respond, err)
	}
	return response, err
}

// deliver is offer for a request that only members of this node's cluster may make.
func (d *Driver) deliver(now time.Duration, e *core.RequestReceived) (response proto.PeerResponse, isAccepted bool) {
	c := d.core
	response, err := d.offer(now, e)
	if err != nil {
		if errors.Is(err, proto.ErrOtherDisk) {
			d.noteRequestOfOtherIncarnation(now, e.Request)
		}
		return nil, false
	}
	h := proto.HeaderOf(e.Request)
	d.accept(h.From)
	if address := addressIn(e.Request); d.addresses.IsNews(h.From, address) {
		if _, member := c.Configuration().Member(h.From); member && c.CheckAnswer(h.From, h.Incarnation) == nil {
			d.addresses.RecordAdvertised(h.From, address)
		}
	}
	return response, true
}

// addressIn returns where the sender of a request listens, or "" if the request does not say.
func addressIn(request proto.PeerRequest) string {
	switch r := request.(type) {
	case *proto.VoteRequest:
		return r.Address
	case *proto.Heartbeat:
		return r.LeaderAddress
	default:
		return ""
	}
}

// noteRequestOfOtherIncarnation learns from a request that was meant for another incarnation of this node.
func (d *Driver) noteRequestOfOtherIncarnation(now time.Duration, request proto.PeerRequest) {
	c, h := d.core, proto.HeaderOf(request)
	if proto.ShowsElection(h) && h.Disk != proto.AwaitedIncarnation { // that one counts on none
		d.noteMissed(now, h)
	}
	beat, isBeat := request.(*proto.Heartbeat)
	if !isBeat || proto.CheckRequest(beat) != nil {
		return
	}
	incarnation, isListed := proto.FindIncarnation(beat.Members, c.ID())
	d.recordLeaderOfHeartbeat(h, beat.LeaderAddress, isListed && incarnation != proto.AwaitedIncarnation && beat.Cluster == c.Settings().Cluster)
	if h.Disk == d.settings.StateFromDisk { // the finding is about the state, and not about the incarnation
		d.recordDivergenceReport(h.From, beat.DiffersAt)
	}
}

// follows reports whether the sender of a message is this node's leader.
func (d *Driver) follows(sender proto.NodeID, term proto.Term) bool {
	return d.core.Leader() == sender && d.core.Term() == term
}

// receiveEntries passes on as many of a leader's entries as the disk has space for.
func (d *Driver) receiveEntries(now time.Duration, r *proto.AppendEntries, e *core.RequestReceived) {
	c := d.core
	if proto.CheckRequest(r) != nil { // the core refuses it
		d.deliver(now, e)
		return
	}
	fresh := c.FreshEntries(r)
	taken, cost := d.space.Fit(fresh, r.LeaderCommit)
	lacksSpace := taken.Len() < fresh.Len()
	if lacksSpace {
		short := *r
		short.Entries = proto.EntriesUpTo(r.Entries, fresh.First()-1+proto.Index(taken.Len()))
		e = &core.RequestReceived{Request: &short, Respond: e.Respond}
	}
	response, isAccepted := d.deliver(now, e)
	if !isAccepted || !d.follows(r.From, r.Term) {
		return
	}
	d.backlog.Raise(r.LeaderCommit)
	ack, _ := response.(*proto.AppendResponse)
	if ack == nil || !ack.Success {
		return
	}
	d.space.Pay(cost)
	ack.DiskFull = lacksSpace
	if !d.backlog.IsConfirmed() && c.Log().Matches(r.LeaderCommit, r.Term) {
		d.backlog.Confirm(r.LeaderCommit)
	}
	if lacksSpace { // the leader sends the log, so an incomplete snapshot only takes space
		c.DiscardPartial()
	}
}

func (d *Driver) receiveHeartbeat(now time.Duration, beat *proto.Heartbeat, e *core.RequestReceived) {
	term, r := d.core.Term(), &d.reconfiguration
	response, isAccepted := d.deliver(now, e)
	if !isAccepted {
		return
	}
	d.checkTimeouts(beat.From, beat.Interval, beat.Timeout)
	if beat.Term >= term {
		r.ledSince = min(cmp.Or(r.ledSince, beat.Configuration), beat.Configuration)
	}
	if beat.Term == term {
		r.announced = beat.Configuration
		d.findLeader(beat)
	}
	if d.follows(beat.From, beat.Term) {
		answer, _ := response.(*proto.HeartbeatResponse)
		d.readLeaderReport(beat, answer)
	}
}

func (d *Driver) receiveVoteRequest(now time.Duration, r *proto.VoteRequest, e *core.RequestReceived) {
	c := d.core
	if r.Disk != proto.WhichIncarnation {
		response, isAccepted := d.deliver(now, e)
		if isAccepted {
			d.sleep.Resume(now, c.Round(), r.From)
		}
		if answer, ok := response.(*proto.VoteResponse); ok {
			d.addDismissal(r, answer)
		}
		if isAccepted && r.Transfer {
			d.followed = "" // its successor knows why it has handed over
		}
		return
	}
	if err := d.checkMayBeAdded(r); err != nil {
		d.refuse(now, r.From, e.Respond, err)
		return
	}
	if _, err := d.offer(now, e); err != nil || c.Configuration().Index > 0 {
		return
	}
	c.NoteHeir(clusterOf(r.Header))
	if r.Added > 0 { // the vacancy may be for a lost incarnation too
		d.noteMissed(now, r.Header)
		d.recordLeaderOfHeartbeat(r.Header, r.Address, r.Cluster == c.Settings().Cluster)
	}
}

func (d *Driver) receiveTimeoutNow(now time.Duration, r *proto.TimeoutNow, e *core.RequestReceived) {
	isOfLeader := d.follows(r.From, r.Term)
	if _, isAccepted := d.deliver(now, e); !isAccepted || !isOfLeader {
		return
	}
	d.followed = ""
	if r.HasFailed {
		d.record.Add(now, r.From, fitness.Major, d.core.ElectionTimeout())
	}
}

func (d *Driver) receiveCall(now time.Duration, call *proto.ForwardRequest, e *core.RequestReceived) {
	switch s := d.core.Settings(); {
	case call.Kind == proto.ForwardStatus && s.Fingerprint == [16]byte{}:
		err := fmt.Errorf("%w: %s has no data, and waits to be added", proto.ErrOtherDisk, s.ID)
		d.work.Replies = append(d.work.Replies, core.Reply{Respond: e.Respond, Err: err})
	case call.Kind == proto.ForwardProbe:
		d.answerProbe(now, call, e.Respond)
	case call.Kind == proto.ForwardFound:
		_, _ = d.offer(now, e) // the core answers it
	default:
		if _, isAccepted := d.deliver(now, e); isAccepted {
			d.handleForward(now, call, e.Respond)
		}
	}
}

// receiveResult passes the result of a request to whoever has made it.
func (d *Driver) receiveResult(now time.Duration, e *core.ResponseReceived) {
	vote, isVote := e.Request.(*proto.VoteRequest)
	_, isBeat := e.Request.(*proto.Heartbeat)
	call, isCall := e.Request.(*proto.ForwardRequest)
	switch {
	case isCall && call.Kind == proto.ForwardChecksum:
		d.handleChecksumAnswer(now, e)
	case isCall && call.Kind == proto.ForwardProbe:
		d.handleProbeAnswer(now, call, e)
	case isCall && call.Kind == proto.ForwardStatus:
		d.handleSurveyAnswer(e)
	case isCall:
		d.handleForwardAnswer(call, e)
	case isVote && vote.Disk == proto.WhichIncarnation:
		d.handleIncarnationAnswer(now, vote.LastLogIndex, e)
	case e.Response != nil:
		d.receiveResponse(now, e)
	case isVote:
		d.addresses.RecordResult(e.From, e.Err, 1)
		d.report(now, e)
		d.askNewIncarnation(e)
	case isBeat:
		d.addresses.RecordResult(e.From, e.Err, addresses.TriesPerAddress)
		d.noteRefusal(now, e.From, e.Err)
		d.noteFailure(e.From, e.Term)
		d.report(now, e)
	default:
		d.report(now, e)
	}
}

// report passes the result of one of its requests to the core.
func (d *Driver) report(now time.Duration, e *core.ResponseReceived) core.Receipt {
	before := d.beginStep(now)
	receipt := d.core.ReceiveResponse(now, e)
	d.endStep(now, &before)
	return receipt
}

func (d *Driver) receiveResponse(now time.Duration, e *core.ResponseReceived) {
	term, _, address := proto.ResponderOf(e.Response)
	p := d.follower(e.From)
	if e.Term != d.core.Term() || term != e.Term { // it is no answer to this leader
		p = nil
	}
	var answered uint64
	if p != nil {
		answered = p.Answered()
		if ack, ok := e.Response.(*proto.AppendResponse); ok && ack.Success {
			d.timeRoundTrip(now, p, ack.Match)
			if ack.Match > p.Match() {
				p.advancedAt = now
			}
		}
	}
	receipt := d.report(now, e)
	switch {
	case receipt.Refusal != nil:
		d.addresses.RecordResult(e.From, receipt.Refusal, addresses.TriesPerAddress)
		d.reject(now, e.From, receipt.Refusal)
	case receipt.IsOfMember:
		d.addresses.RecordResult(e.From, nil, addresses.TriesPerAddress)
		d.accept(e.From)
		d.addresses.RecordAdvertised(e.From, address)
	}
	switch r := e.Response.(type) {
	case *proto.AppendResponse:
		if receipt.Counts && p != nil && r.Success {
			d.noteAck(now, p, r.DiskFull)
		}
	case *proto.HeartbeatResponse:
		if receipt.IsOfMember && r.Timeout > 0 {
			d.checkTimeouts(e.From, r.Interval, r.Timeout)
		}
		if beat, ok := e.Request.(*proto.Heartbeat); ok && receipt.Counts && p != nil {
			d.readFollowerReport(now, p, beat, r, answered)
		}
	case *proto.VoteResponse:
		if receipt.IsOfMember || e.From == d.core.Inviter().ID && r.Leader != e.From {
			d.recordReportedLeader(e.From, r)
		}
		d.readDismissal(now, e.From, r)
	case *proto.TimeoutNowResponse:
		d.readHandoverAnswer(e.From, r)
	}
}

func (d *Driver) handleAppendLost(now time.Duration, e core.AppendLost) {
	d.noteRefusal(now, e.To, e.Err)
	if p := d.follower(e.To); p != nil && d.sleep.RestsUntil(p.ID()) == core.Never && !p.AwaitsAck() {
		return // an empty stream has broken, as have those of all other sleepers
	}
	d.noteFailure(e.To, e.Term)
	d.step(now, e)
}

// noteFailure records that a message of a term has not reached a follower.
func (d *Driver) noteFailure(to proto.NodeID, term proto.Term) {
	if p := d.follower(to); p != nil && term == d.core.Term() {
		p.mayHaveRestarted = true
	}
}

// noteRefusal records that a member refuses a leader's requests because it has another incarnation, or is of another cluster.
func (d *Driver) noteRefusal(now time.Duration, from proto.NodeID, err error) {
	p := d.follower(from)
	if s := &d.survey; p != nil && !p.IsRemoved() && errors.Is(err, proto.ErrWrongCluster) && !slices.Contains(s.refusing, from) {
		s.refusing = append(slices.Clip(s.refusing), from)
	}
	if d.core.NoteOtherIncarnation(now, from, err) {
		d.reject(now, from, err)
	}
}
