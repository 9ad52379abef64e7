package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/ops/errcode"
)

// fleet is a tool that has found hosts of a fleet. Any one of them can do all that a command needs.
type fleet struct {
	*tool
	hosts  []node
	first  atomic.Int64      // the index of the host that is asked first, which has done its job last
	status admin.FleetStatus // at the start
}

func isFromFleet(response *http.Response) bool { return response.Header.Get("Raft-Fleet") != "" }

// hasFleet reports whether an address that was found is that of a fleet.
func (t *tool) hasFleet() bool {
	return slices.ContainsFunc(t.usable(), func(n node) bool { return n.isInFleet })
}

// inFleet returns a command that works on a fleet.
func inFleet(run func(*fleet, context.Context) error) func(*tool, context.Context) error {
	return func(t *tool, ctx context.Context) error {
		if err := t.findCluster(ctx); err != nil {
			return err
		}
		return t.onFleet(ctx, run)
	}
}

// onFleet runs a command on the addresses that were found. It refuses the flags that the command has only for other hosts.
func (t *tool) onFleet(ctx context.Context, run func(*fleet, context.Context) error, refused ...string) error {
	for _, name := range refused {
		if t.given[name] {
			return failf(exitUsage, "%s has no flag -%s on a fleet, and nothing is done", t.command.names[0], name)
		}
	}
	defer t.warnOfSkipped()
	f, err := t.askFleet(ctx)
	if err != nil {
		return err
	}
	return run(f, ctx)
}

// askFleet checks that the addresses that were found are those of one fleet, and reads its status.
func (t *tool) askFleet(ctx context.Context) (_ *fleet, err error) {
	f := &fleet{tool: t}
	var catalogs []node
	for _, n := range t.usable() {
		switch {
		case n.isInFleet:
			f.hosts, catalogs = append(f.hosts, n), append(catalogs, t.probe(ctx, fmt.Sprint(n.base, "/groups/", admin.FleetCatalog)))
		case !n.isDenied():
			return nil, failf(exitUsage, "%s is no host of a fleet, and nothing is done: give -addr only the hosts of one fleet", n.host())
		case len(f.hosts) == 0: // it gets no change unless it has the status of a fleet
			f.hosts = []node{n}
		}
	}
	if clusters := byCluster(catalogs); len(clusters) > 1 {
		return nil, failf(exitUnhealthy, "%s, and nothing is done: give -addr only the hosts of one fleet", describeClusters(clusters))
	}
	f.status, err = f.look(ctx)
	return f, err
}

// look returns the status of the fleet. It prefers a host that reaches the planner.
func (f *fleet) look(ctx context.Context) (status admin.FleetStatus, err error) {
	errNoPlanner := failf(exitUnhealthy, "no planner")
	err = f.onAny(func(n node) error {
		var s admin.FleetStatus
		if err := f.call(ctx, []node{n}, get("/fleet"), &s); err != nil {
			return err
		}
		if status = s; s.Planner == "" {
			return errNoPlanner
		}
		return nil
	})
	if errors.Is(err, errNoPlanner) {
		err = nil
	}
	return status, err
}

// onAny tries the hosts in turn. Each request of a fleet may be repeated, so it also moves on if an answer is lost.
func (f *fleet) onAny(try func(node) error) error {
	var failures []error
	for first, n := int(f.first.Load()), 0; n < len(f.hosts); n++ {
		i := (first + n) % len(f.hosts)
		err := try(f.hosts[i])
		if err == nil {
			f.first.Store(int64(i))
			return nil
		}
		failures = append(failures, err)
		if isLost := exitCode(err) == exitUnknown && !hasWaited(err); !isLost && !isUnavailable(err) {
			break
		}
	}
	all := joinFailures(failures)
	if slices.ContainsFunc(failures, func(err error) bool { return exitCode(err) == exitUnknown }) {
		return exitError{all, exitUnknown}
	}
	return all
}

// hasWaited reports whether a host has answered that a change is not done yet.
func hasWaited(err error) bool {
	return errors.Is(err, errcode.Timeout) || errors.Is(err, errcode.OutcomeUnknown)
}

// ask decodes the answer of any host into result.
func (f *fleet) ask(ctx context.Context, r request, result any) error {
	return f.onAny(func(n node) error { return f.call(ctx, []node{n}, r, result) })
}

// request returns a request that the host ends before -timeout does, so that its error says what it has waited for.
func (f *fleet) request(method, path string, parameters object) request {
	return fleetRequest(method, path, f.timeout-f.timeout/5, parameters)
}

func fleetRequest(method, path string, timeout time.Duration, parameters object) request {
	query := url.Values{"timeout": {timeout.String()}}
	for name, value := range parameters {
		query.Set(name, fmt.Sprint(value))
	}
	return request{method: method, path: "/fleet" + path + "?" + query.Encode()}
}
