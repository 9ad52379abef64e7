package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// addAdminRoutes adds the API for operators. The admin handler is all that a program needs for that.
func (s *server) addAdminRoutes(mux *http.ServeMux, allowRestore bool) {
	// The guard of package access has authenticated each request.
	operators := admin.Handler(s.node, admin.Options{Authenticated: true, AllowChanges: true, AllowRestore: allowRestore})
	mux.Handle("/raft/", http.StripPrefix("/raft", operators))
	mux.Handle("/readyz", operators)
	mux.Handle("GET /{$}", http.RedirectHandler("/raft/", http.StatusFound))

	// Shutdown waits for all requests, and a stream of events would last as long as the node.
	serving, stop := context.WithCancel(context.Background())
	s.http.RegisterOnShutdown(stop)
	mux.HandleFunc("/raft/events", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(serving, cancel)()
		http.StripPrefix("/raft", operators).ServeHTTP(w, r.WithContext(ctx))
	})

	// The rest of this file offers some of the same to curl, with the HTTP addresses of the members.
	mux.HandleFunc("GET /status", s.showStatus)
	mux.HandleFunc("GET /members", s.showMembers)
	mux.Handle("POST /members", s.change(s.addMember))
	mux.Handle("DELETE /members/{id}", s.change(func(r *http.Request) error {
		return s.node.RemoveMember(r.Context(), raft.NodeID(r.PathValue("id")))
	}))
	mux.Handle("POST /transfer", s.change(s.transfer))
	mux.Handle("POST /snapshot", withoutKey(s.takeSnapshot))
}

// httpAddresses finds the address of a member in its metadata, or else in -peers.
func (s *server) httpAddresses(status raft.Status) map[raft.NodeID]string {
	addresses := map[raft.NodeID]string{}
	for _, m := range status.Members {
		addresses[m.ID] = string(m.Metadata)
		if listed := find(s.initial, m.ID); listed.raft == m.Address {
			addresses[m.ID] = cmp.Or(addresses[m.ID], listed.http)
		}
	}
	return addresses
}

func (s *server) showStatus(w http.ResponseWriter, _ *http.Request) {
	status := s.node.Status()
	answerIndented(w, struct {
		raft.Status
		HTTP map[raft.NodeID]string `json:"http"`
	}{status, s.httpAddresses(status)})
}

func (s *server) showMembers(w http.ResponseWriter, _ *http.Request) {
	type shown struct {
		ID       raft.NodeID     `json:"id"`
		Raft     string          `json:"raft"`
		HTTP     string          `json:"http"`
		Role     raft.MemberRole `json:"role"`
		Priority uint8           `json:"priority"`
		Witness  bool            `json:"witness,omitempty"`
	}
	status, members := s.node.Status(), []shown{}
	addresses := s.httpAddresses(status)
	for _, m := range status.Members {
		members = append(members, shown{m.ID, m.Address, addresses[m.ID], m.Role, m.Priority, m.Witness})
	}
	isChanging := status.Joint || status.ConfigurationIndex > status.CommitIndex
	answerIndented(w, map[string]any{"configuration_index": status.ConfigurationIndex, "changing": isChanging, "leader": status.Leader, "members": members})
}

func answerIndented(w http.ResponseWriter, page any) {
	w.Header().Set("Content-Type", "application/json")
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	_ = e.Encode(page) // fails only if the client has left
}

// change serves a call that needs a leader. It has no timeout, because a new member may take long to catch up.
func (s *server) change(call func(*http.Request) error) handler {
	return withoutKey(s.unlessWitness(func(w http.ResponseWriter, r *http.Request) error {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		if _, err := s.node.WaitForLeader(ctx); err != nil {
			return &raft.NotLeaderError{}
		}
		c := http.NewResponseController(w)
		_, _ = c.SetReadDeadline(time.Time{}), c.SetWriteDeadline(time.Time{}) // on failure the deadlines stay
		if err := call(r); err != nil {
			return err
		}
		status, _ := s.currentStatus(r.Context()) // a node that has removed itself reads nothing
		answer(w, http.StatusOK, body{Outcome: applied, Index: status.ConfigurationIndex})
		return nil
	}))
}

// addMember adds a member, promotes a learner, replaces a member, or updates the HTTP address and the priority of one.
func (s *server) addMember(r *http.Request) error {
	query, err := parseQuery(r, "id", "raft", "http", "role", "priority", "replace")
	if err != nil {
		return err
	}
	if !query.Has("role") {
		query.Set("role", "voter")
	}
	role := map[string]raft.MemberRole{"voter": raft.Voter, "learner": raft.Learner}[query.Get("role")]
	var priority uint64
	if query.Has("priority") {
		priority, err = strconv.ParseUint(query.Get("priority"), 10, 8)
	}
	m := raft.Member{ID: raft.NodeID(query.Get("id")), Address: query.Get("raft"), Role: role, Priority: uint8(priority), Metadata: []byte(query.Get("http"))}
	switch replaced := raft.NodeID(query.Get("replace")); {
	case m.ID == "" || !isAddress(m.Address) || !isAddress(query.Get("http")) || role == 0 || err != nil:
		return refuse(http.StatusBadRequest, "want id=ID&raft=HOST:PORT&http=HOST:PORT, and optionally role=voter or learner, priority=0 to 255, replace=ID")
	case replaced != "" && role == raft.Learner:
		return refuse(http.StatusBadRequest, "a learner replaces nobody")
	default:
		return s.add(r.Context(), m, replaced)
	}
}

// add never moves or demotes a member, as EnsureMember would. The leader refuses that in each of these calls.
func (s *server) add(ctx context.Context, m raft.Member, replaced raft.NodeID) error {
	status, err := s.currentStatus(ctx)
	if err != nil {
		return err
	}
	members := map[raft.NodeID]raft.Member{}
	for _, member := range status.Members {
		members[member.ID] = member
	}
	switch old, was := members[replaced], members[m.ID]; {
	case replaced != "" && old.ID == "":
		return refuse(http.StatusNotFound, "%v: %q", raft.ErrUnknownMember, replaced)
	case old.Role == raft.Learner && replaced != m.ID: // ReplaceMember would make m a learner too
		if err = s.node.AddVoter(ctx, m); err != nil {
			return err
		}
		if err = s.node.RemoveMember(ctx, replaced); err != nil {
			return &raft.OutcomeUnknownError{Cause: err} // m votes already, so something has changed
		}
	case replaced != "":
		err = s.node.ReplaceMember(ctx, replaced, m)
	case was.Address == m.Address && was.Role == m.Role:
		_, err = s.node.ChangeMembers(ctx, status.ConfigurationIndex, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
	case m.Role == raft.Learner:
		err = s.node.AddLearner(ctx, m)
	default:
		err = s.node.AddVoter(ctx, m)
	}
	return err
}

// currentStatus has every committed change of the members, unless there is an error.
func (s *server) currentStatus(ctx context.Context) (raft.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := s.node.Read(ctx, raft.ReadOptions{Retry: true})
	return s.node.Status(), err
}

// transfer refuses a body that may name the successor, because without ?to= any voter may take over.
func (s *server) transfer(r *http.Request) error {
	query, err := parseQuery(r, "to")
	if err != nil {
		return err
	}
	content, err := io.ReadAll(io.LimitReader(r.Body, maxHeaderBytes))
	if query.Get("to") == "" && (err != nil || strings.Trim(string(content), "{} \r\n") != "") {
		return refuse(http.StatusBadRequest, "want /transfer?to=id, without a body")
	}
	return s.node.TransferLeadership(r.Context(), raft.NodeID(query.Get("to")))
}

// takeSnapshot takes a snapshot on this node. A slow one continues after the request has timed out.
func (s *server) takeSnapshot(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	_, err := s.node.TakeSnapshot(ctx)
	if err == nil {
		status := s.node.Status()
		answer(w, http.StatusOK, body{Outcome: applied, Index: status.SnapshotIndex, Bytes: status.SnapshotBytes})
	} else if !errors.Is(err, raft.ErrNotAccepted) && ctx.Err() == nil {
		return refuse(http.StatusInternalServerError, "%v", err) // a full disk, for example
	}
	return err
}
