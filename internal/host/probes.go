package host

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// A host probes the peers that get its pulses, once for all groups. A link rests while none of them needs it.

// advanceProbes returns the probes that are due, and whether the replicas should look at the links. A sleeping group goes on
// sleeping then, unless a follower has news for its leader. The lock of the pulses is held.
func (p *pulses) advanceProbes(now time.Duration) (calls []reach.Call, isNews bool) {
	if now < p.prober.Alarm() {
		return nil, false
	}
	calls = p.prober.Tick(now)
	isNews = p.prober.Table().Differs(p.reach)
	p.reach = slices.Clone(p.prober.Table())
	return calls, isNews
}

func (h *Host) sendProbe(c reach.Call) {
	request := &proto.ForwardRequest{From: h.settings.ID, To: c.To, Kind: proto.ForwardProbe, Payload: c.Payload}
	h.env.SendPulse(request, c.Timeout, func(response proto.PeerResponse, err error) {
		h.withLinks(func(p *pulses, now time.Duration) {
			if finding := p.prober.End(now, c, response, err); finding != "" {
				h.env.ReportLink(c.To, finding)
			}
		})
	})
}

func (h *Host) answerProbe(request *proto.ForwardRequest) (response proto.PeerResponse, err error) {
	err = proto.StoppedError(h.settings.ID, nil)
	h.withLinks(func(p *pulses, now time.Duration) { response, err = p.prober.Answer(now, h.settings.ID, request) })
	return response, err
}

// Reach returns what the probes have shown. The slice must not be changed.
func (h *Host) Reach() reach.Table { return h.Budgets.Host.Load().Reach }
