package raft

import "errors"

// Probes test the links between members. Package reach has the rules.

// Probe is the payload of a ForwardProbe, and of its answer.
type Probe struct {
	// Peers are those that the sender cannot reach. In the answer they are those of them that the responder has reached lately.
	Peers   []string
	Padding []byte // the answer has as much
}

// ProbeBytes is the padding of a probe. It exceeds a jumbo frame, so that a wrong MTU loses the probe too.
const ProbeBytes = 10 << 10

// MaxProbedPeers bounds Probe.Peers, so that a probe is small enough for the connection of urgent requests.
const MaxProbedPeers = 128

// IsForHost reports whether a call is meant for a host, and not for one of its groups.
func IsForHost(r *ForwardRequest) bool {
	return r.Group == 0 && (r.Kind == ForwardPulse || r.Kind == ForwardRoster || r.Kind == ForwardProbe && r.Fingerprint == [16]byte{})
}

func (p *Probe) fields(c *codec) {
	c.texts(&p.Peers, MaxProbedPeers, MaxIDBytes)
	c.bytes(&p.Padding)
	if len(p.Padding) > ProbeBytes {
		c.fail(errors.New("too much padding"))
	}
}

// Marshal returns the payload.
func (p Probe) Marshal() []byte {
	c := newEncoder(nil, "probe")
	p.fields(&c)
	data, err := c.finishEncoding()
	if err != nil {
		panic(err) // the padding is ours, or was checked when it was read
	}
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (p *Probe) Unmarshal(data []byte) error {
	c := newDecoder(data, "probe")
	p.fields(&c)
	return c.finishDecoding()
}
