package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"
)

func (t *tool) newClient() (*http.Client, error) {
	config := &tls.Config{}
	if t.caCert != "" {
		authorities, err := readAuthorities(t.caCert)
		if err != nil {
			return nil, fmt.Errorf("-cacert: %w", err)
		}
		config.RootCAs = authorities
	}
	if t.cert != "" || t.key != "" {
		pair, err := readKeyPair(t.cert, t.key)
		if err != nil {
			return nil, fmt.Errorf("-cert and -key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return &http.Client{
		Transport: &http.Transport{TLSClientConfig: config, DialContext: t.dial, DisableKeepAlives: true},
		// A redirect would turn a change into a GET, whose success means nothing.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

// keepingConnections returns a tool that uses up to so many connections to a node again. It is for requests that change nothing,
// because a connection that has just broken would leave their outcome unknown.
func (t *tool) keepingConnections(count int) *tool {
	one, client, transport := *t, *t.client, t.client.Transport.(*http.Transport).Clone()
	transport.DisableKeepAlives, transport.MaxIdleConnsPerHost = false, count
	one.client, client.Transport = &client, transport
	return &one
}

func connectTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// dialUntimed bounds the time to connect, and sets no deadline on the connection.
func (t *tool) dialUntimed(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	return t.connect(ctx, address)
}

func (t *tool) dial(ctx context.Context, _, address string) (net.Conn, error) {
	conn, err := t.dialUntimed(ctx, address)
	if err != nil {
		return nil, err
	}
	return timedConn{conn, t.timeout}, nil
}

// timedConn bounds the idle time and not the whole exchange, so that a backup may have any size.
type timedConn struct {
	net.Conn
	timeout time.Duration
}

func (c timedConn) Read(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// Write begins the time anew, because the read of a connection that is used again has begun before the request.
func (c timedConn) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
