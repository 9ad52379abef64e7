package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// upload is the body of one request. It leaves its source unread until the node asks for it. A pipe lies
// in between, so that the request can end while a read of the source blocks.
type upload struct {
	source io.Reader
	out    *io.PipeReader
	in     *io.PipeWriter

	begin    sync.Once
	hasBegun bool        // guarded by begin
	isWhole  atomic.Bool // set before the node can see the end of the body
}

func newUpload(source io.Reader) *upload {
	u := &upload{source: source}
	u.out, u.in = io.Pipe()
	return u
}

func (u *upload) Read(p []byte) (int, error) {
	u.begin.Do(func() {
		u.hasBegun = true
		go func() {
			_, err := io.Copy(u.in, struct{ io.Reader }{u.source}) // File.WriteTo would obscure its errors
			u.isWhole.Store(err == nil)
			u.in.CloseWithError(err)
		}()
	})
	return u.out.Read(p)
}

func (u *upload) Close() error { return u.out.Close() }

// end closes the body. It reports whether the source was read at all, and whether the node may have got all of it.
func (u *upload) end() (hasBegun, isWhole bool) {
	u.begin.Do(func() {})
	_ = u.Close() // never fails
	return u.hasBegun, u.isWhole.Load()
}

// callWithUpload is call for a request with a backup as its body. It waits for as long as the node answers probes.
func (t *tool) callWithUpload(ctx context.Context, n node, r request, body *upload, result any) error {
	ctx, stop := t.whileAnswering(ctx, n)
	defer stop()
	response, err := t.sendUpload(ctx, n.base+r.path, body)
	if err != nil {
		return r.unanswered(cmp.Or(context.Cause(ctx), err))
	}
	defer response.Body.Close()
	switch {
	case response.StatusCode == http.StatusInternalServerError && r.isChange(): // it may be from middleware that has recovered from a panic
		return exitError{r.refusal(response), exitUnknown}
	case response.StatusCode != http.StatusOK:
		return r.refusal(response)
	case !isFromAdmin(response):
		return r.unanswered(fmt.Errorf("%s does not answer like an admin handler", response.Request.URL.Redacted()))
	default:
		return r.decode(response, result)
	}
}

// sendUpload posts a body of any size, and waits for the answer as long as ctx lasts.
func (t *tool) sendUpload(ctx context.Context, url string, body *upload) (*http.Response, error) {
	out, err := http.NewRequestWithContext(ctx, http.MethodPost, url, body)
	if err != nil {
		return nil, err
	}
	out.ContentLength = -1 // the last chunk marks the end, so a node never takes a part for the whole
	out.Header.Set("Content-Type", "application/octet-stream")
	out.Header.Set("Expect", "100-continue")
	t.authorize(out)
	defer context.AfterFunc(ctx, func() { _ = body.Close() })() // the transport waits for a read of the body

	transport := t.client.Transport.(*http.Transport).Clone()
	transport.ExpectContinueTimeout = t.timeout // a proxy may ignore the header
	transport.TLSHandshakeTimeout = t.timeout
	transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return t.dialUntimed(ctx, address) }
	return (&http.Client{Transport: transport, CheckRedirect: t.client.CheckRedirect}).Do(out)
}

// whileAnswering returns a context that ends once a node has not answered probes for -timeout. It bounds
// a request on whose own connection the node is silent for as long as it works.
func (t *tool) whileAnswering(ctx context.Context, n node) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	silence := time.AfterFunc(t.timeout, func() { cancel(fmt.Errorf("%s has not answered within -timeout %v", n.host(), t.timeout)) })
	var prober sync.WaitGroup
	prober.Go(func() {
		defer silence.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(t.timeout / 4):
			}
			if now := t.probe(ctx, n.base); now.err == nil || now.isDenied() {
				silence.Reset(t.timeout)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		prober.Wait()
	}
}
