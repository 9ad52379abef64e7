package admin

import (
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/raft/raft/internal/ops/errcode"
)

// route passes requests to mux, and answers those that match nothing with JSON. It serves an endpoint
// under one path only, because middleware may guard it by that path. Its redirects are relative, because
// those of mux would lose the prefix at which the handler is mounted.
func route(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		own, whole := pathsOf(r)
		r = r.Clone(r.Context())
		r.URL.RawPath = own
		r.URL.Path, _ = url.PathUnescape(own) // EscapedPath is valid
		switch root, isBelow := relativeRoot(own); {
		case own == "":
			redirect(w, r, "./"+path.Base(whole)+"/") // the page has relative links
		case !isBelow:
			writeNotFound(w, r)
		case own != cleanPath(own):
			redirect(w, r, root+cleanPath(own)[1:])
		default:
			serveMatch(mux, w, r)
		}
	})
}

// pathsOf returns the escaped path below the handler's prefix, and the whole path that the client sent. If
// the prefix ends with a slash, the first result starts with that slash.
func pathsOf(r *http.Request) (own, whole string) {
	own = r.URL.EscapedPath()
	sent, err := url.ParseRequestURI(r.RequestURI)
	if err != nil || sent.Path == "" { // the request was built in code, not by a server
		return "/" + strings.TrimPrefix(own, "/"), ""
	}
	if whole = sent.EscapedPath(); strings.HasSuffix(whole, "/"+own) {
		own = "/" + own
	}
	return own, whole
}

// cleanPath is path.Clean, but keeps a slash at the end.
func cleanPath(p string) string {
	clean := path.Clean(p)
	if clean != "/" && strings.HasSuffix(p, "/") {
		clean += "/"
	}
	return clean
}

// relativeRoot returns the relative reference from a path to "/". It reports whether the path stays below "/".
func relativeRoot(p string) (reference string, isBelow bool) {
	segments, depth := strings.Split(p, "/"), 0
	for i := 1; i < len(segments)-1 && depth >= 0; i++ {
		switch segments[i] {
		case ".":
		case "..":
			depth--
		default:
			depth++
		}
	}
	return "./" + strings.Repeat("../", max(depth, 0)), segments[0] == "" && depth >= 0
}

func redirect(w http.ResponseWriter, r *http.Request, reference string) {
	if r.URL.RawQuery != "" {
		reference += "?" + r.URL.RawQuery
	}
	w.Header().Set("Location", reference)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

func serveMatch(mux *http.ServeMux, w http.ResponseWriter, r *http.Request) {
	refuse, pattern := mux.Handler(r)
	if pattern != "" {
		mux.ServeHTTP(w, r)
		return
	}
	refuse.ServeHTTP(headersOnly{w}, r)
	if allowed := w.Header().Get("Allow"); allowed != "" {
		writeError(w, r, errcode.WrongMethod.Errorf("%q takes %s, not %s", r.URL.Path, allowed, r.Method))
	} else {
		writeNotFound(w, r)
	}
}

func writeNotFound(w http.ResponseWriter, r *http.Request) {
	writeError(w, r, errcode.NoEndpoint.Errorf("the admin handler has no endpoint %q", r.URL.Path))
}

// headersOnly drops the status and the body of a response.
type headersOnly struct{ http.ResponseWriter }

func (headersOnly) WriteHeader(int)             {}
func (headersOnly) Write(p []byte) (int, error) { return len(p), nil }
