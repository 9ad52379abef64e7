package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
)

const mountHint = "-addr must include the path at which the admin handler is mounted"

var errNoHandler = errors.New("it is not an admin handler: " + mountHint)

// errReadOnly is matched by the refusal of a handler without AllowChanges.
var errReadOnly = errors.New("this handler is read-only")

// asFlags turns the parameters in the handler's advice into the flags that set them.
var asFlags = strings.NewReplacer("?force=true", "-force", "?foreign=true", "-force", "?stale=true", "-stale", "?diverged=true", "-diverged")

// deniedError is a refusal by middleware around the handler, which may allow the same client other endpoints.
type deniedError struct{ error }

// refusal returns the error of a response, which may be that of a proxy.
func (r request) refusal(response *http.Response) error {
	words, isOurs := errorText(response)
	err := fmt.Errorf("%s: %s", response.Request.URL.Host, words)
	location, _ := response.Location()
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized:
		return deniedError{fmt.Errorf("%w: check $RAFTCTL_TOKEN or $RAFTCTL_USER", err)}
	case status == http.StatusGatewayTimeout, status >= 500 && !isOurs:
		return r.unanswered(err)
	case status/100 == 3 && location != nil:
		return fmt.Errorf("%s redirects to %s: put the final address into -addr",
			response.Request.URL.Host, strings.TrimSuffix(location.Redacted(), r.path))
	case status == http.StatusNotFound && isOurs && strings.Contains(words, "no replica of group"):
		return err
	case status == http.StatusNotFound && (!isOurs || r.path == "/status"):
		return fmt.Errorf("%w: %w", err, errNoHandler)
	case !isOurs && strings.Contains(words, "HTTPS"):
		return fmt.Errorf("%w: begin the address with https://", err)
	case !isOurs && strings.Contains(words, "certificate"):
		return fmt.Errorf("%w: check -cert and -key", err)
	case status == http.StatusForbidden && isOurs && strings.HasPrefix(words, errReadOnly.Error()):
		return fmt.Errorf("%s: %w%s", response.Request.URL.Host, errReadOnly, strings.TrimPrefix(words, errReadOnly.Error()))
	case status == http.StatusForbidden && !isOurs:
		return deniedError{err}
	case status == http.StatusMisdirectedRequest && isOurs:
		return failf(exitUnhealthy, "%w (-addr must include the leader's admin handler)", err)
	case status == http.StatusServiceUnavailable:
		return exitError{err, exitUnhealthy}
	default:
		return err
	}
}

var markup = regexp.MustCompile(`(?is)<head>.*</head>|<[^>]*>`)

// errorText returns the error of the admin handler, or the start of another server's response.
func errorText(response *http.Response) (words string, isOurs bool) {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 1<<20)) // a part is better than nothing
	var answer struct{ Error string }
	if json.Unmarshal(body, &answer) == nil && answer.Error != "" && isFromAdmin(response) {
		return asFlags.Replace(strings.TrimPrefix(answer.Error, "raft: ")), true
	}
	text := strings.Join(strings.Fields(cmp.Or(answer.Error, markup.ReplaceAllString(string(body), " "))), " ")
	return strings.TrimSuffix(fmt.Sprintf("%s: %.200s", response.Status, text), ": "), false
}
