package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/raft/raft/internal/ops/textfile"
)

// reservedParameters are those that a client expects to have an effect. Other parameters may be for middleware.
var reservedParameters = strings.Fields("id to node member address role learner priority metadata force stale diverged")

func isReserved(name string) bool { return slices.Contains(reservedParameters, strings.ToLower(name)) }

// parseQuery returns the query of a change that accepts the given parameters, each once. form describes a
// valid request, for the error.
func parseQuery(r *http.Request, form string, takes ...string) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBadRequest, err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if isReserved(name) && (!slices.Contains(takes, name) || len(query[name]) > 1) {
			return nil, fmt.Errorf("%w: unexpected or repeated parameter %q: want %s", errBadRequest, name, form)
		}
	}
	return query, nil
}

// parseQueryOnly is parseQuery for a change that takes no arguments from the body. It refuses a body that may have some.
func parseQueryOnly(r *http.Request, form string, takes ...string) (url.Values, error) {
	form += ", without a body"
	if len(r.PostForm) > 0 { // middleware has read it
		return nil, fmt.Errorf("%w: want %s", errBadRequest, form)
	}
	if err := decodeBody(r, form, new(struct{})); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return parseQuery(r, form, takes...)
}

// readJSON decodes the body of a change that takes all its arguments from there.
func readJSON(r *http.Request, form string, into any) error {
	if _, err := parseQuery(r, form); err != nil {
		return err
	}
	return decodeBody(r, form, into)
}

// decodeBody reads JSON, because clients often state the wrong content type. The error for an empty body matches io.EOF.
func decodeBody(r *http.Request, form string, into any) error {
	body := json.NewDecoder(textfile.NewReader(http.MaxBytesReader(nil, cmp.Or[io.ReadCloser](r.Body, http.NoBody), maxBodyBytes)))
	body.DisallowUnknownFields() // a misspelt "role" would make a voter of a learner
	if err := body.Decode(into); err != nil {
		return fmt.Errorf("%w: want %s: %w", errBadRequest, form, err)
	}
	if _, err := body.Token(); err != io.EOF {
		return fmt.Errorf("%w: want nothing after the object in the body", errBadRequest)
	}
	return nil
}

// boolParameter reads a boolean parameter. A parameter without a value is true.
func boolParameter(query url.Values, name string, otherwise bool) (bool, error) {
	if !query.Has(name) {
		return otherwise, nil
	}
	switch strings.ToLower(query.Get(name)) {
	case "", "true", "t", "1", "yes", "y", "on":
		return true, nil
	case "false", "f", "0", "no", "n", "off":
		return false, nil
	default:
		return false, fmt.Errorf("%w: %s is %q: want true or false", errBadRequest, name, query.Get(name))
	}
}
