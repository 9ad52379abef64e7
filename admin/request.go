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

// meaningful are parameters that a client expects to have an effect. Others may be for middleware.
var meaningful = strings.Fields("id to node member address role learner priority metadata force stale diverged")

func isMeaningful(name string) bool { return slices.Contains(meaningful, strings.ToLower(name)) }

// queryOf returns the query of a change that takes the given parameters, each once. form is for the error.
func queryOf(r *http.Request, form string, takes ...string) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBadRequest, err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if isMeaningful(name) && (!slices.Contains(takes, name) || len(query[name]) > 1) {
			return nil, fmt.Errorf("%w: unexpected or repeated parameter %q: want %s", errBadRequest, name, form)
		}
	}
	return query, nil
}

// queryOnly is queryOf for a change that takes no arguments from the body.
func queryOnly(r *http.Request, form string, takes ...string) (url.Values, error) {
	query, _, err := argumentsOf(r, form, takes...)
	return query, err
}

// argumentsOf returns the query and the fields of the body. The change ignores the body, so a meaningful
// field must repeat the query.
func argumentsOf(r *http.Request, form string, takes ...string) (query, body url.Values, err error) {
	if query, err = queryOf(r, form, takes...); err != nil {
		return nil, nil, err
	}
	if body, err = fieldsOf(r); err != nil {
		return nil, nil, fmt.Errorf("%w: want %s, without a body: %w", errBadRequest, form, err)
	}
	for _, name := range slices.Sorted(maps.Keys(body)) {
		if isMeaningful(name) && !slices.Equal(body[name], query[name]) {
			return nil, nil, fmt.Errorf("%w: the body has the field %q: want %s, without a body", errBadRequest, name, form)
		}
	}
	return query, body, nil
}

// fieldsOf reads the body as a JSON object or as a form. Clients often state the wrong content type.
func fieldsOf(r *http.Request) (url.Values, error) {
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
	if _ = r.ParseMultipartForm(maxBodyBytes); len(r.PostForm) > 0 { // multipart, or a form that middleware has read
		maps.Copy(fields, r.PostForm)
	}
	return fields, nil
}

// boolParameter reads a switch. One without a value is on.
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
