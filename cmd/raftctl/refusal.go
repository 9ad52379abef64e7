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

	"github.com/raft/raft/internal/ops/errcode"
	proto "github.com/raft/raft/internal/proto"
)

const mountHint = "-addr must include the path at which the admin handler is mounted"

var errNoHandler = errors.New("it is not an admin handler: " + mountHint)

// errReadOnly is matched by the refusal of a handler without AllowChanges.
const errReadOnly = errcode.ReadOnly

// deniedError is a refusal by middleware around the handler, which may allow the same client other endpoints.
type deniedError struct{ error }

func (e deniedError) Unwrap() error { return e.error }

// refusal returns the error of a response, which may be that of a proxy. The error of a handler matches its code, and the
// library's sentinel for that. The exit code depends on the status alone, so it is also right for a code that is missing or new.
func (r request) refusal(response *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 1<<20)) // a part is better than nothing
	var answer errcode.Body
	if json.Unmarshal(body, &answer) != nil || answer.Words == "" || !isFromAdmin(response) {
		return r.refusalByOther(response, cmp.Or(answer.Words, markup.ReplaceAllString(string(body), " ")))
	}
	status := response.StatusCode
	code := cmp.Or(answer.Code, r.codeOfStatus(response))
	err := code.Errorf("%s: %s%s", response.Request.URL.Host, proto.ErrorText(answer.Err()), r.adviceFor(answer.Code))
	switch {
	case status == http.StatusUnauthorized:
		return unauthorized(err)
	case status == http.StatusGatewayTimeout:
		return r.unanswered(err)
	case code == errcode.NoEndpoint && r.path == "/status":
		return fmt.Errorf("%w: %w", err, errNoHandler)
	case status == http.StatusMisdirectedRequest:
		return failf(exitUnhealthy, "%w (-addr must include the leader's admin handler)", err)
	case status == http.StatusServiceUnavailable:
		return exitError{err, exitUnhealthy}
	case status == http.StatusUnprocessableEntity:
		return exitError{err, exitDamaged}
	default:
		return exitError{err, exitFailed}
	}
}

// codeOfStatus returns what the status says about the error of a handler of version 0.4.0, which sends no code.
func (r request) codeOfStatus(response *http.Response) errcode.Code {
	candidates := []errcode.Code{errcode.ReadOnly, errcode.NotLeader, errcode.Corrupt, errcode.NotAccepted, errcode.OutcomeUnknown}
	if r.path == "/status" && response.Header.Get("Raft-Host") != "" { // the host has answered, and not its replica
		candidates = append(candidates, errcode.NoReplica)
	} else if r.path == "/status" {
		candidates = append(candidates, errcode.NoEndpoint)
	}
	for _, code := range candidates {
		if code.Status() == response.StatusCode {
			return code
		}
	}
	return errcode.Internal
}

// adviceFor names the flag that overrides a refusal.
func (r request) adviceFor(code errcode.Code) string {
	switch {
	case code == errcode.NeedsForce && r.method == http.MethodDelete:
		return "; to do it anyway, use -force"
	case code == errcode.Foreign:
		return "; accept that with -force"
	case code == errcode.Stale, code == errcode.Diverged:
		return "; accept that with -" + string(code)
	default:
		return ""
	}
}

func unauthorized(err error) error {
	return deniedError{fmt.Errorf("%w: check $RAFTCTL_TOKEN or $RAFTCTL_USER", err)}
}

var markup = regexp.MustCompile(`(?is)<head>.*</head>|<[^>]*>`)

// refusalByOther is refusal for the response of a proxy, of middleware or of another server.
func (r request) refusalByOther(response *http.Response, text string) error {
	url := response.Request.URL
	err := fmt.Errorf("%s: %s", url.Host, response.Status)
	if words := strings.Fields(text); len(words) > 0 {
		err = fmt.Errorf("%w: %.200s", err, strings.Join(words, " "))
	}
	location, _ := response.Location()
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized:
		return unauthorized(err)
	case status == http.StatusForbidden:
		return deniedError{err}
	case status >= 500:
		return r.unanswered(err)
	case status/100 == 3 && location != nil:
		return fmt.Errorf("%s redirects to %s: put the final address into -addr", url.Host, strings.TrimSuffix(location.Redacted(), r.path))
	case status == http.StatusNotFound:
		return fmt.Errorf("%w: %w", err, errNoHandler)
	case status == http.StatusBadRequest && url.Scheme == "http": // so say the servers of Go and nginx, in both cases
		return fmt.Errorf("%w (for a server that wants TLS, begin the address with https://)", err)
	case status == http.StatusBadRequest:
		return fmt.Errorf("%w (for a server that wants a client certificate, check -cert and -key)", err)
	default:
		return err
	}
}
