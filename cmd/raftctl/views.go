package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
)

func (t *tool) status(ctx context.Context) error {
	var s raft.Status
	if err := t.call(ctx, request{http.MethodGet, "/status", nil}, &s); err != nil {
		return err
	}
	rows := []row{
		{"Node", s.ID}, {"State", s.Role}, {"Term", s.Term}, {"Leader", s.Leader},
		{"First index", s.FirstIndex}, {"Last index", s.LastIndex}, {"Durable index", s.DurableIndex},
		{"Commit index", s.CommitIndex}, {"Applied index", s.AppliedIndex}, {"Snapshot index", s.SnapshotIndex},
	}
	rows = slices.Concat(rows, memberRows(s.Members), progressRows("Receiving", s.Receiving), progressRows("Backup", s.Backup))
	for _, p := range s.Peers {
		if rows = append(rows, progressRows("Sending to "+string(p.ID), p.Snapshot)...); p.Trouble != "" {
			rows = append(rows, row{"Trouble", string(p.ID) + ": " + p.Trouble})
		}
	}
	if s.Scrub != nil && s.Scrub.Found != "" {
		rows = append(rows, row{"Damage", s.Scrub.Found})
	}
	if len(s.Causes) > 0 {
		rows = append(rows, row{"Causes", s.Causes}, row{"Reason", s.Reason})
	}
	if err := t.print(s, rows...); err != nil || s.Leader != "" {
		return err
	}
	return failf(exitUnhealthy, "%s knows no leader", s.ID)
}

func memberRows(members []raft.Member) (rows []row) {
	for _, m := range members {
		text := fmt.Sprintf("%s at %s, %s", m.ID, m.Address, m.Role)
		if m.Priority > 0 {
			text += fmt.Sprint(", priority ", m.Priority)
		}
		if len(m.Metadata) > 0 {
			text += fmt.Sprintf(", metadata %q", m.Metadata)
		}
		rows = append(rows, row{"Member", text})
	}
	return rows
}

func progressRows(title string, p *raft.SnapshotTransfer) []row {
	if p == nil {
		return nil
	}
	done := fmt.Sprint(p.Done)
	if p.Total > 0 {
		done += fmt.Sprint(" of ", p.Total)
	}
	return []row{{title, fmt.Sprintf("%s bytes, %d per second", done, p.BytesPerSecond)}}
}

func (t *tool) members(ctx context.Context) error {
	var all []raft.MemberStatus
	if err := t.call(ctx, request{http.MethodGet, "/cluster", nil}, &all); err != nil {
		return err
	}
	var leader raft.Status
	for _, m := range all {
		if m.Status.Role == raft.Leader && m.Status.Term > leader.Term {
			leader = m.Status
		}
	}
	var silent []raft.NodeID
	rows := []row{{"ID", "ADDRESS", "ROLE", "STATE", "TERM", "COMMIT", "APPLIED", "TRAILS BY", "NOTE"}}
	for _, m := range all {
		r, s, trails := row{m.Member.ID, m.Member.Address, m.Member.Role}, m.Status, ""
		if m.Err != nil {
			rows, silent = append(rows, append(r, "no answer", "", "", "", "", m.Err)), append(silent, m.Member.ID)
			continue
		}
		if leader.ID != "" {
			trails = fmt.Sprint(leader.CommitIndex - min(s.CommitIndex, leader.CommitIndex))
		}
		if s.Scrub != nil && s.Scrub.Found != "" {
			s.Reason = strings.TrimSuffix(s.Scrub.Found+"; "+s.Reason, "; ")
		}
		rows = append(rows, append(r, s.Role, s.Term, s.CommitIndex, s.AppliedIndex, trails, s.Reason))
	}
	switch err := t.print(all, rows...); {
	case err != nil:
		return err
	case len(all) == 0:
		return failf(exitUnhealthy, "this node knows no members yet: ask another one")
	case leader.ID == "":
		return failf(exitUnhealthy, `no leader answers: start a majority of the voters or, if it is lost for good, see "raftctl help recover"`)
	case len(silent) > 0:
		return failf(exitUnhealthy, "no answer from %v", silent)
	default:
		return nil
	}
}

func (t *tool) events(ctx context.Context) error {
	if t.follow {
		t.timeout = max(t.timeout, 30*time.Second) // an idle stream has a comment every 15 seconds
	}
	response, err := t.open(ctx, request{http.MethodGet, fmt.Sprint("/events?follow=", t.follow), nil})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxAnswerBytes)
	for lines.Scan() {
		if data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data:")); ok {
			if err := t.printEvent(data); err != nil {
				return err
			}
		}
	}
	if lines.Err() != nil || t.follow {
		return failf(exitUnreachable, "the node has stopped, or the connection is lost: %w", cmp.Or(lines.Err(), io.EOF))
	}
	return nil
}

func (t *tool) printEvent(data []byte) error {
	var e raft.Event
	if err := json.Unmarshal(data, &e); err != nil {
		return fmt.Errorf("cannot read an event: %w", err)
	}
	text := e.Action
	if e.Because != "" {
		text += ": " + e.Because
	}
	if e.Peer != "" {
		text += fmt.Sprint(" peer=", e.Peer)
	}
	if e.Term > 0 {
		text += fmt.Sprint(" term=", e.Term)
	}
	for _, key := range slices.Sorted(maps.Keys(e.Fields)) {
		text += " " + key + "=" + e.Fields[key]
	}
	if e.Missed > 0 {
		text += fmt.Sprintf(" (%d earlier events are missing)", e.Missed)
	}
	return t.printf(e, "%s  %-5s  %s  %s", e.Time.Format("2006-01-02T15:04:05.000Z07:00"), e.Level, e.Node, text)
}
