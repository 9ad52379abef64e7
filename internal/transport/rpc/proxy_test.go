package rpc

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// proxy forwards connections to target, with faults.
type proxy struct {
	listener net.Listener
	target   string
	rate     atomic.Int64 // bytes per second and connection from clients; 0: any
	silent   atomic.Bool  // new connections are accepted and left alone
	accepted atomic.Int32

	tasks sync.WaitGroup
	mu    sync.Mutex
	links []*proxyLink
}

type proxyLink struct {
	client, server net.Conn
	stalled        atomic.Bool // nothing is read from the client
}

func newProxy(t *testing.T, target string) *proxy {
	p := &proxy{listener: listen(t), target: target}
	p.tasks.Go(func() {
		defer p.cut() // here, because Accept may still return a connection while the listener is closed
		for client, err := p.listener.Accept(); err == nil; client, err = p.listener.Accept() {
			p.accepted.Add(1)
			p.add(client)
		}
	})
	t.Cleanup(func() {
		p.listener.Close()
		p.tasks.Wait()
	})
	return p
}

func (p *proxy) address() string { return p.listener.Addr().String() }

func (p *proxy) add(client net.Conn) {
	link := &proxyLink{client: client}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.links = append(p.links, link)
	if p.silent.Load() {
		return
	}
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		client.Close()
		return
	}
	link.server = server
	p.tasks.Go(func() { p.copy(link, server, client, p.rate.Load()) })
	p.tasks.Go(func() { p.copy(link, client, server, 0) })
}

func (p *proxy) copy(link *proxyLink, to, from net.Conn, rate int64) {
	defer to.Close()
	defer from.Close()
	buffer := make([]byte, 4<<10)
	for {
		n, err := from.Read(buffer)
		for from == link.client && link.stalled.Load() {
			time.Sleep(time.Millisecond)
		}
		if err != nil {
			return
		}
		if rate > 0 {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

func (p *proxy) each(do func(*proxyLink)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, link := range p.links {
		do(link)
	}
}

// cut ends all connections.
func (p *proxy) cut() {
	p.each(func(link *proxyLink) {
		link.stalled.Store(false)
		link.client.Close()
		if link.server != nil {
			link.server.Close()
		}
	})
	p.mu.Lock()
	p.links = nil
	p.mu.Unlock()
}

// throughProxy makes a reach b through a proxy.
func throughProxy(t *testing.T, a, b *node) *proxy {
	p := newProxy(t, b.local.Address)
	a.UpdatePeers(map[string]string{b.local.ID: p.address()})
	return p
}
