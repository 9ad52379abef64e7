package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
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

// parseQueryOnly is parseQuery for a change that takes no arguments from the body.
func parseQueryOnly(r *http.Request, form string, takes ...string) (url.Values, error) {
	query, _, err := parseArguments(r, form, takes...)
	return query, err
}

// parseArguments returns the query and the fields of the body. The change ignores the body, so a reserved
// field there must repeat the query.
func parseArguments(r *http.Request, form string, takes ...string) (query, body url.Values, err error) {
	if query, err = parseQuery(r, form, takes...); err != nil {
		return nil, nil, err
	}
	if body, err = parseBody(r); err != nil {
		return nil, nil, fmt.Errorf("%w: want %s, without a body: %w", errBadRequest, form, err)
	}
	for _, name := range slices.Sorted(maps.Keys(body)) {
		if isReserved(name) && !slices.Equal(body[name], query[name]) {
			return nil, nil, fmt.Errorf("%w: the body has the field %q: want %s, without a body", errBadRequest, name, form)
		}
	}
	return query, body, nil
}

// parseBody reads the body as a JSON object or as a form. Clients often state the wrong content type.
func parseBody(r *http.Request) (url.Values, error) {
	if r.Body == nil {
		return nil, nil
	}
	data, err := io.ReadAll(io.LimitReader(r.Body, maxBodyBytes))
	if err != nil {
		return nil, err
	}
	var values object
	if json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), &values) == nil && len(values) > 0 {
		fields := url.Values{}
		for name, value := range values {
			fields.Set(name, fmt.Sprint(value))
		}
		return fields, nil
	}
	fields, _ := url.ParseQuery(string(bytes.TrimSpace(data))) // it keeps the fields that parse
	r.Body = io.NopCloser(bytes.NewReader(data))
	_ = r.ParseMultipartForm(maxBodyBytes)
	if len(r.PostForm) > 0 { // multipart, or a form that middleware has read
		maps.Copy(fields, r.PostForm)
	}
	return fields, nil
}

// readJSON decodes the body of a change that takes all its arguments from there.
func readJSON(r *http.Request, form string, into any) error {
	if _, err := parseQuery(r, form); err != nil {
		return err
	}
	data, err := io.ReadAll(r.Body)
	if err != nil {
		return fmt.Errorf("%w: want a body of at most %d bytes: %w", errBadRequest, maxBodyBytes, err)
	}
	body := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(data, []byte("\ufeff"))))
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
