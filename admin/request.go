package admin

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
)

// route passes requests to mux, and answers those that match nothing with JSON. It cleans paths itself,
// because a redirect of mux would lose the prefix at which the handler is mounted.
func route(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if whole, _, _ := strings.Cut(r.RequestURI, "?"); r.URL.Path == "" && strings.HasPrefix(whole, "/") && !strings.HasSuffix(whole, "/") {
			w.Header().Set("Location", "./"+path.Base(whole)+"/") // the page has relative links
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		}
		r = r.Clone(r.Context())
		r.URL.RawPath = path.Clean("/" + r.URL.EscapedPath())
		r.URL.Path, _ = url.PathUnescape(r.URL.RawPath) // EscapedPath is valid
		refuse, pattern := mux.Handler(r)
		if pattern != "" {
			mux.ServeHTTP(w, r)
			return
		}
		refuse.ServeHTTP(headersOnly{w}, r)
		if allowed := w.Header().Get("Allow"); allowed != "" {
			writeError(w, http.StatusMethodNotAllowed, fmt.Errorf("%q takes %s, not %s", r.URL.Path, allowed, r.Method))
		} else {
			writeError(w, http.StatusNotFound, fmt.Errorf("the admin handler has no endpoint %q", r.URL.Path))
		}
	})
}

// headersOnly drops the status and the body of a response.
type headersOnly struct{ http.ResponseWriter }

func (headersOnly) WriteHeader(int)             {}
func (headersOnly) Write(p []byte) (int, error) { return len(p), nil }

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
