package main

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestAddressesAreCompleted(t *testing.T) {
	for args, want := range map[string][]string{ // for nodes and for clients: the address, and the host to listen on
		"-id|a|-join|d=h:4":                        {"127.0.0.1:5001", "", "127.0.0.1:8001", ""},
		"-id|a|-http|:8001":                        {"127.0.0.1:5001", "", "127.0.0.1:8001", "0.0.0.0"},
		"-id|y|-http|:2|-join|x=g:1, y = h:1,\r\n": {"h:1", "", "h:2", "0.0.0.0"},
		"-id|y|-peers|\ufeffy=h:1=h:2\r":           {"h:1", "", "h:2", ""},
		"-id|y|-raft|:1|-http|h:2|-join|y=h:1":     {"h:1", "0.0.0.0", "h:2", ""},
		"-id|y|-listen|[::]|-peers| y=h:1=h:2,":    {"h:1", "[::]", "h:2", "[::]"},
	} {
		o, err := parseFlags(strings.Split(args, "|"))
		require.NoError(t, err, args)
		require.Equal(t, want, []string{o.own.raft, o.raftHost, o.own.http, o.httpHost}, args)
	}
}

func TestOnlyMembersAndNodesWithJoinAreAdmitted(t *testing.T) {
	for _, join := range []bool{false, true} {
		m := raft.Member{Metadata: options{join: join}.config(member{http: "h:2"}).Metadata}
		require.Equal(t, join, admit(t.Context(), raft.JoinRequest{Member: m}) == nil)
		require.NoError(t, admit(t.Context(), raft.JoinRequest{Member: m, Current: &m}))
	}
}

func TestOnlyLeaseReadsRelyOnClocks(t *testing.T) {
	for query, want := range map[string]raft.ReadOptions{
		"":                             {Level: raft.ReadConfirmed},
		"min-index=3&max-staleness=2s": {Level: raft.ReadConfirmed, MinIndex: 3, MaxStaleness: 2 * time.Second},
		"consistency=lease":            {Level: raft.ReadLinearizable},
		"consistency=stale":            {Level: raft.ReadLocal},
	} {
		got, err := parseReadOptions(httptest.NewRequest("GET", "/kv/k?"+query, nil))
		want.Retry = true
		require.NoError(t, err)
		require.Equal(t, want, got, query)
	}
	for _, args := range [][]string{nil, {"-lease-reads"}} {
		o, err := parseFlags(args)
		require.NoError(t, err)
		require.Equal(t, args != nil, o.config(o.local[0]).LeaseReads)
	}
}

func TestPlacesInSessions(t *testing.T) {
	for headers, want := range map[string]raft.SessionPlace{ // the keys, and the first number awaited; the zero value if they are refused
		"7-1":       {Session: 7, Sequence: 1, FirstAwaited: 1},
		"7-256":     {Session: 7, Sequence: 256, FirstAwaited: 1},
		"7-257":     {Session: 7, Sequence: 257, FirstAwaited: 2},
		"7-257 257": {Session: 7, Sequence: 257, FirstAwaited: 257},

		"18446744073709551615-18446744073709551615": {Session: 1<<64 - 1, Sequence: 1<<64 - 1, FirstAwaited: 1<<64 - 256},

		"7": {}, "7-": {}, "-1": {}, "7-0": {}, "0-7": {}, "7-x": {}, "7--1": {}, "7-1-1": {}, "7-18446744073709551616": {},
		"7-1|7-2": {}, "7-1 0": {}, "7-1 2": {}, "7-257 1": {}, " 1": {},
	} {
		keys, awaited, _ := strings.Cut(headers, " ")
		r := httptest.NewRequest("PUT", "/kv/k", nil)
		r.Header[keyHeader], r.Header[awaitedHeader] = strings.Split(keys, "|"), []string{awaited}
		got, err := parsePlace(r)
		require.Equal(t, want, got, headers)
		require.Equal(t, want.Session == 0, err != nil, headers)
	}
}
