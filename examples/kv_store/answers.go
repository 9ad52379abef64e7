package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/raft/raft"
)

// The outcome in an answer tells the client whether it may send the request again.
const (
	applied     = "applied"      // it happened
	notAccepted = "not_accepted" // it did not happen and never will, so a retry is safe
	unknown     = "unknown"      // it may happen, so a retry needs the same idempotency key
	expired     = "expired"      // its session has ended, and only an earlier request with the same key may have happened
)

// body is the JSON of an answer that is not a value.
type body struct {
	Outcome string     `json:"outcome"`
	Index   raft.Index `json:"index,omitempty"`
	Bytes   uint64     `json:"bytes,omitempty"` // of a snapshot
	Error   string     `json:"error,omitempty"`
}

// handler either answers a request, or returns an error.
type handler func(http.ResponseWriter, *http.Request) error

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h(w, r); err != nil {
		answerError(w, err)
	}
}

// refusal is the error for a request that has changed nothing.
type refusal struct {
	error
	status int
}

func refuse(status int, format string, args ...any) error {
	return refusal{fmt.Errorf(format, args...), status}
}

// answerError passes on what an error guarantees: the outcome is not_accepted only if a retry is safe.
func answerError(w http.ResponseWriter, err error) {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	status, outcome := 0, notAccepted
	switch r, isRefusal := errors.AsType[refusal](err); {
	case isRefusal:
		status = r.status
	case is(raft.ErrOutcomeUnknown): // its cause may be one of the errors below
		status, outcome = http.StatusGatewayTimeout, unknown
	case is(raft.ErrTooLarge):
		status = http.StatusRequestEntityTooLarge
	case is(raft.ErrCannotFollow):
		status = http.StatusBadGateway
	case is(raft.ErrUnknownMember):
		status = http.StatusNotFound
	case is(raft.ErrInvalidChange, raft.ErrWitness):
		status = http.StatusBadRequest
	case is(raft.ErrChangeInProgress, raft.ErrMemberExists, raft.ErrTransferFailed), errors.As(err, new(*raft.ConfigurationMismatchError)):
		status = http.StatusConflict
	case is(raft.ErrNotAccepted):
		status = http.StatusServiceUnavailable
	default:
		status, outcome = http.StatusGatewayTimeout, unknown
	}
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1") // seconds: about two elections
	}
	answer(w, status, body{Outcome: outcome, Error: err.Error()})
}

// answerFailedWrite adds the errors that only commands have. index is that of the call's result.
func answerFailedWrite(w http.ResponseWriter, place raft.SessionPlace, index raft.Index, err error) {
	switch refused, isRefused := errors.AsType[*raft.ApplyError](err); {
	case isRefused:
		answer(w, http.StatusInternalServerError, body{Outcome: applied, Index: refused.Index, Error: err.Error()})
	case errors.Is(err, raft.ErrReplyDropped) && index > 0:
		answer(w, http.StatusConflict, body{Outcome: applied, Index: index, Error: err.Error()})
	case place.Session != 0 && (errors.Is(err, raft.ErrSessionExpired) || errors.Is(err, raft.ErrReplyDropped)):
		answer(w, http.StatusGone, body{Outcome: expired, Error: err.Error()})
	default:
		answerError(w, err)
	}
}

func answer(w http.ResponseWriter, status int, b body) {
	w.Header().Set("Content-Type", "application/json")
	if b.Index > 0 {
		setIndex(w, b.Index)
	}
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(b) // fails only if the client has left
}

func answerValue(w http.ResponseWriter, status int, index raft.Index, value []byte) {
	w.Header().Set("Content-Type", "application/octet-stream")
	setIndex(w, index)
	w.WriteHeader(status)
	_, _ = w.Write(value) // fails only if the client has left
}

// setIndex reports the log index of a write, or the index up to which a read has seen all writes.
func setIndex(w http.ResponseWriter, index raft.Index) {
	w.Header().Set("Raft-Index", fmt.Sprint(uint64(index)))
}
