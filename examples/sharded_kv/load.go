package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

const clients = 8

// load is clients that write new keys. Each key is its own value.
type load struct {
	cancel       context.CancelFunc
	running      sync.WaitGroup
	acknowledged [clients][]string
}

func startLoad(ctx context.Context, web client, addresses []string) *load {
	l := new(load)
	ctx, l.cancel = context.WithCancel(ctx)
	for c := range clients {
		l.running.Go(func() {
			for n := 0; pause(ctx, 10*time.Millisecond); n++ {
				key := fmt.Sprintf("load/%d/%d", c, n)
				if web.send(ctx, addresses[n%len(addresses)], request{http.MethodPut, "/kv/" + key, []byte(key)}).status == http.StatusNoContent {
					l.acknowledged[c] = append(l.acknowledged[c], key)
				}
			}
		})
	}
	return l
}

// stop returns the keys whose writes were acknowledged.
func (l *load) stop() []string {
	l.cancel()
	l.running.Wait()
	return slices.Concat(l.acknowledged[:]...)
}

// verify reads the keys of a load from one host.
func verify(ctx context.Context, web client, address string, keys []string) error {
	for _, key := range keys {
		if a := web.send(ctx, address, request{method: http.MethodGet, path: "/kv/" + key}); string(a.body) != key {
			return fmt.Errorf("cannot read %s back: status %d: %s", key, a.status, a.body)
		}
	}
	return nil
}
