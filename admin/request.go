package admin

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// meaningful are parameters that a client expects to have an effect. Others may be for middleware.
var meaningful = strings.Fields("id to node member address role learner priority metadata force stale diverged")

// queryOf returns the query of a change that takes the given parameters, each once. form is for the error.
func queryOf(r *http.Request, form string, takes ...string) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBadRequest, err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if slices.Contains(meaningful, strings.ToLower(name)) && (!slices.Contains(takes, name) || len(query[name]) > 1) {
			return nil, fmt.Errorf("%w: unexpected or repeated parameter %q: want %s", errBadRequest, name, form)
		}
	}
	return query, nil
}

// queryOnly is queryOf for a change that would ignore arguments in the body, and so refuses them.
func queryOnly(r *http.Request, form string, takes ...string) (url.Values, error) {
	if r.Body != nil {
		body, err := io.ReadAll(io.LimitReader(r.Body, maxBodyBytes))
		if err != nil || !slices.Contains([]string{"", "{}", "null"}, string(bytes.TrimSpace(body))) {
			return nil, fmt.Errorf("%w: want %s, without a body", errBadRequest, form)
		}
	}
	return queryOf(r, form, takes...)
}

// boolParameter reads a switch. One without a value is on.
func boolParameter(query url.Values, name string, otherwise bool) (bool, error) {
	if !query.Has(name) {
		return otherwise, nil
	}
	switch strings.ToLower(query.Get(name)) {
	case "", "true", "1", "yes", "on":
		return true, nil
	case "false", "0", "no", "off":
		return false, nil
	default:
		return false, fmt.Errorf("%w: %s is %q: want true or false", errBadRequest, name, query.Get(name))
	}
}
