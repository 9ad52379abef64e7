package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// fleetTimeout is how long a call of the fleet waits, unless the request says otherwise. Clients and proxies tend to give up
// after 30 seconds, and would then miss the error that says what was waited for.
const fleetTimeout = 25 * time.Second

// fleetCall is a request that is passed on to the fleet.
type fleetCall struct {
	response http.ResponseWriter
	request  *http.Request
	query    url.Values
	timeout  time.Duration
	timer    *time.Timer // ends the context of the call
}

// callFleet runs do for a request that has each of the parameters once, with a context that ends after the request's timeout.
func callFleet(w http.ResponseWriter, r *http.Request, parameters []string, do func(context.Context, *fleetCall) error) error {
	clearWriteDeadline(w)
	query, err := parseQuery(r, r.Pattern)
	if err != nil {
		return err
	}
	for _, name := range parameters {
		if len(query[name]) != 1 || query.Get(name) == "" {
			return fmt.Errorf("%w: %s needs the parameter %q once, with a value", errBadRequest, r.Pattern, name)
		}
	}
	c := &fleetCall{response: w, request: r, query: query, timeout: fleetTimeout}
	if query.Has("timeout") {
		if c.timeout, err = time.ParseDuration(query.Get("timeout")); err != nil || c.timeout <= 0 {
			return fmt.Errorf("%w: timeout is %q: want a duration such as 90s", errBadRequest, query.Get("timeout"))
		}
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	c.timer = time.AfterFunc(c.timeout, func() { cancel(context.DeadlineExceeded) })
	defer c.timer.Stop()
	return do(timedContext{ctx}, c)
}

// timedContext has the error of a deadline once the timer of a call has cancelled it. A real deadline could not move.
type timedContext struct{ context.Context }

func (c timedContext) Err() error {
	err := c.Context.Err()
	if err != nil && context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}

func (c *fleetCall) number(name string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(c.query.Get(name), 10, bits)
	if err != nil {
		return 0, fmt.Errorf("%w: %s is %q: want a whole number of up to %d bits", errBadRequest, name, c.query.Get(name), bits)
	}
	return n, nil
}

// patientStream begins the timeout of a call anew after each read or write, so that a backup may have any size. The client's
// part of the time has a bound of its own.
type patientStream struct {
	call     *fleetCall
	transfer func([]byte) (int, error)
}

func (s patientStream) Read(p []byte) (int, error) { return s.Write(p) }

func (s patientStream) Write(p []byte) (int, error) {
	s.call.timer.Stop()
	defer s.call.timer.Reset(s.call.timeout)
	return s.transfer(p)
}

// fleetEndpoint returns what is sent as JSON.
type fleetEndpoint func(context.Context, *fleetCall) (any, error)

// answer returns the handler of an endpoint that needs the parameters.
func answer(endpoint fleetEndpoint, parameters ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var result any
		err := callFleet(w, r, parameters, func(ctx context.Context, c *fleetCall) (err error) {
			result, err = endpoint(ctx, c)
			return err
		})
		if err != nil {
			writeError(w, r, err)
			return
		}
		writeJSON(w, http.StatusOK, result)
	}
}

// withoutBody refuses a body, in which a client may have meant to say something.
func withoutBody(endpoint fleetEndpoint) fleetEndpoint {
	return func(ctx context.Context, c *fleetCall) (any, error) {
		if _, err := parseQueryOnly(c.request, c.request.Pattern); err != nil {
			return nil, err
		}
		return endpoint(ctx, c)
	}
}
