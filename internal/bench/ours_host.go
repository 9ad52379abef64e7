package main

import "context"

// plainHost stands in for a host of one group. Its replica is a Node with its own log and transport.
type plainHost struct{ *ourNode }

func openPlain(o options) (host, error) {
	n, err := openOurs(o)
	if err != nil {
		return nil, err
	}
	return plainHost{n.(*ourNode)}, nil
}

func (h plainHost) Create(context.Context, int) (replica, error) { return h.ourNode, nil }
