package rpc

import "sync/atomic"

// Stats are counters of a [Transport] since New, and its current connections.
type Stats struct {
	Accepted, Dialed, DialsFailed, HandshakesRefused, MalformedFrames, Overloaded uint64
	FramesSent, FramesReceived, BytesSent, BytesReceived                          uint64
	Connections, ReceivedBytes                                                    int // now
}

type counters struct {
	accepted, dialed, dialsFailed, handshakesRefused, malformedFrames, overloaded atomic.Uint64
	framesSent, framesReceived, bytesSent, bytesReceived                          atomic.Uint64
}

// Stats returns a copy of the counters.
func (t *Transport) Stats() Stats {
	t.mu.Lock()
	connections := len(t.sockets)
	t.mu.Unlock()
	return Stats{
		Accepted:          t.stats.accepted.Load(),
		Dialed:            t.stats.dialed.Load(),
		DialsFailed:       t.stats.dialsFailed.Load(),
		HandshakesRefused: t.stats.handshakesRefused.Load(),
		MalformedFrames:   t.stats.malformedFrames.Load(),
		Overloaded:        t.stats.overloaded.Load(),
		FramesSent:        t.stats.framesSent.Load(),
		FramesReceived:    t.stats.framesReceived.Load(),
		BytesSent:         t.stats.bytesSent.Load(),
		BytesReceived:     t.stats.bytesReceived.Load(),
		Connections:       connections,
		ReceivedBytes:     t.budget.Used(),
	}
}
