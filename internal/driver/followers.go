package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/catchup"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// What a leader records of its followers, for all parts to read.

// followPeers follows a change of the core's peers. A member that the core begins anew with is new here too.
func followPeers(t *part.Turn) {
	peers := t.Peers()
	if slices.EqualFunc(t.Followers, peers, func(f *part.Follower, p *core.Progress) bool { return f.Progress == p }) {
		return
	}
	followers, seat := make([]*part.Follower, len(peers)), 0
	for i, p := range peers {
		if followers[i] = t.Follower(p.ID()); followers[i] == nil || followers[i].Progress != p {
			for slices.ContainsFunc(t.Followers, func(f *part.Follower) bool { return f.Seat == seat }) {
				seat++
			}
			followers[i], seat = &part.Follower{Progress: p, Seat: seat}, seat+1
		}
	}
	t.Followers = followers
}

// excusePause keeps a time in which this process stood still from counting against the followers.
func excusePause(t *part.Turn, pause time.Duration) {
	for _, p := range t.Followers {
		p.ExcusedUntil = min(t.Now, max(p.Contact(), p.ExcusedUntil)+pause)
	}
}

// noteFailure records that a message of a term has not reached a follower.
func noteFailure(t *part.Turn, to proto.NodeID, term proto.Term) {
	if p := t.Follower(to); p != nil && term == t.Term() {
		p.MayHaveRestarted = true
	}
}

// shortageTimeouts is for how many election timeouts a follower that was full is expected to be so again.
const shortageTimeouts = 10

func noteFullness(t *part.Turn, p *part.Follower, isFull bool) {
	p.IsFull = isFull
	if isFull {
		p.ShortUntil = t.Now + shortageTimeouts*t.ElectionTimeout()
	}
}

// noteAck takes back what a follower has no space for. It is offered again with the next heartbeat.
func (d *Driver) noteAck(p *part.Follower, lacksSpace bool) {
	p.PausedUntil = 0
	if lacksSpace {
		noteFullness(&d.turn, p, true)
		d.room.NoteFollowerReport(&d.turn, p, 1)
		p.RestoreRoom, p.PausedUntil = min(p.RestoreRoom, 1), d.turn.Now+d.turn.HeartbeatInterval()
		d.step(core.EntriesDeclined{By: p.ID()})
	}
}

// followTransfer follows the beginning and the end of a transfer. A follower that has got its snapshot lacks its state, until it says
// otherwise. After two failures in a row a stream waits as long as the last one took, because the follower may never have the space for it.
func followTransfer(t *part.Turn, p *part.Follower) {
	switch a := &p.Attempts; {
	case a.Present == p.Transfer():
	case a.Present == nil:
		a.Present, a.Since = p.Transfer(), t.Now
	case p.Match() >= a.Present.Index() || a.Present.HasArrived():
		*a, p.Machine = part.Attempts{}, part.Machine{IsKnown: true, IsLacking: true, Round: t.Round()}
	default:
		pause := t.ElectionTimeout()
		if a.HasFailed {
			pause = max(pause, t.Now-a.Since)
		}
		*a = part.Attempts{HasFailed: a.Present.IsStreamed(), Took: t.Now - a.Since, RetryAt: t.Now + pause}
	}
}

// advanceCatchUp decides about the snapshot of a follower, after a batch of steps.
func (d *Driver) advanceCatchUp(p *part.Follower) {
	t := &d.turn
	followTransfer(t, p)
	if p.Transfer() != nil {
		ends, givesWay := catchup.Yields(t, p, d.state.EndsStream(d.stateFacts()))
		if ends {
			d.step(core.TransferAbandoned{To: p.ID(), RetryAt: t.Now + t.ElectionTimeout()})
		}
		if givesWay { // so it has not failed
			p.Attempts.Present = nil
		}
	}
	if releasesLog := d.catchUp.Advance(t, p, catchup.Log{Sizes: d.state.Sizes(), SnapshotBytes: d.state.Settings().SnapshotBytes}); releasesLog {
		d.trimCovered()
	}
}
