package testenv

import (
	"cmp"
	"context"
	"math"
	"net"
	"sync"
	"testing"
	"time"
)

// Wire is one direction between two addresses of a [PipeNetwork]. All connections between them share it.
type Wire struct {
	Rate  int // bytes per second; 0: any
	Delay time.Duration
	IsCut bool // bytes vanish, and a connection that has lost some stays silent

	// Buffer is how many bytes of a connection are accepted ahead of the wire, as by a kernel or a proxy. Queue is how many of
	// them may wait before those of the other connections. With 0 the connections take turns, packet by packet.
	Buffer, Queue int
}

// wires carry the bytes of a network whose connections are not immediate.
type wires struct {
	ctx     context.Context
	running sync.WaitGroup

	mu  sync.Mutex // guards all, and what it refers to
	all map[[2]string]*wire
}

type wire struct {
	Wire
	freeAt  time.Time
	carried int
}

// NewWiredNetwork returns a network whose connections pass through a [Wire] each way. It lasts until the test ends.
func NewWiredNetwork(t testing.TB) *PipeNetwork {
	ctx, cancel := context.WithCancel(context.Background())
	n := NewPipeNetwork()
	n.wires = &wires{ctx: ctx, all: map[[2]string]*wire{}}
	t.Cleanup(func() { cancel(); n.wires.running.Wait() })
	return n
}

// SetWires changes both directions between two addresses.
func (n *PipeNetwork) SetWires(a, b string, to Wire) {
	n.wires.use(a, b, func(w *wire) { w.Wire = to })
	n.wires.use(b, a, func(w *wire) { w.Wire = to })
}

// Carried returns how many bytes have gone from one address to another.
func (n *PipeNetwork) Carried(from, to string) int { return n.wires.use(from, to, nil).carried }

// use changes a wire unless change is nil, and returns a copy.
func (ws *wires) use(from, to string, change func(*wire)) wire {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w := cmp.Or(ws.all[[2]string{from, to}], new(wire))
	ws.all[[2]string{from, to}] = w
	if change != nil {
		change(w)
	}
	return *w
}

// connect returns the ends of a connection, after a round trip.
func (ws *wires) connect(ctx context.Context, from, to string) (client, server net.Conn, err error) {
	var connected <-chan time.Time
	if w := ws.use(from, to, nil); !w.IsCut {
		connected = time.After(2 * w.Delay)
	}
	select {
	case <-connected:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	client, near := Pipe(from, to)
	far, server := Pipe(from, to)
	context.AfterFunc(ws.ctx, func() { near.Close(); far.Close() })
	ws.carry(from, to, near, far)
	ws.carry(to, from, far, near)
	return client, server, nil
}

type packet struct {
	data []byte
	due  time.Time
}

// carry moves bytes one way: into the buffer, onto the wire, and out of it. Bytes that were accepted arrive even after a Close.
func (ws *wires) carry(from, to string, in, out net.Conn) {
	w := ws.use(from, to, nil)
	buffered, flying := make(chan []byte, w.Buffer/w.packetBytes()), make(chan packet, 1024)
	ws.running.Go(func() {
		defer close(buffered)
		for data := make([]byte, w.packetBytes()); ; {
			n, err := in.Read(data)
			if err != nil {
				return
			}
			buffered <- append([]byte(nil), data[:n]...)
		}
	})
	ws.running.Go(func() {
		defer close(flying)
		isLost := false
		for rest := range buffered {
			for len(rest) > 0 {
				var data []byte
				w := ws.use(from, to, func(w *wire) {
					for len(rest) < w.packetBytes() && len(buffered) > 0 { // small writes that have waited share a packet
						rest = append(rest, <-buffered...)
					}
					n := min(len(rest), w.packetBytes())
					data, rest = rest[:n:n], rest[n:]
					w.take(n)
				})
				if isLost = isLost || w.IsCut; !isLost {
					flying <- packet{data, w.freeAt.Add(w.Delay)}
				}
				ws.sleepUntil(w.freeAt.Add(-w.timeFor(w.Queue)))
			}
		}
		if isLost {
			<-ws.ctx.Done() // so is the end of the connection
		}
	})
	ws.running.Go(func() {
		defer out.Close()
		for p := range flying {
			ws.sleepUntil(p.due)
			_, _ = out.Write(p.data) // the other direction ends the connection
		}
	})
}

// packetBytes grows with the rate, so that a fast wire costs little processor time.
func (w *wire) packetBytes() int { return min(max(1400, cmp.Or(w.Rate, math.MaxInt)/200), 64<<10) }

func (w *wire) take(bytes int) {
	if now := time.Now(); w.freeAt.Before(now) {
		w.freeAt = now
	}
	w.freeAt, w.carried = w.freeAt.Add(w.timeFor(bytes)), w.carried+bytes
}

func (w *wire) timeFor(bytes int) time.Duration {
	if w.Rate == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(w.Rate)
}

func (ws *wires) sleepUntil(at time.Time) {
	if wait := time.Until(at); wait > 0 {
		select {
		case <-time.After(wait):
		case <-ws.ctx.Done():
		}
	}
}
