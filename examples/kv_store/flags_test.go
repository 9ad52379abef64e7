package main

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestAddressFlags(t *testing.T) {
	for args, want := range map[string]string{ // advertised and listening, for nodes and for clients
		"-id|a|-join|d=h:4":                        "127.0.0.1:5001 127.0.0.1:5001 127.0.0.1:8001 127.0.0.1:8001",
		"-id|a|-http|:8001":                        "127.0.0.1:5001 127.0.0.1:5001 127.0.0.1:8001 0.0.0.0:8001",
		"-id|y|-http|:2|-join|x=g:1, y = h:1,\r\n": "h:1 h:1 h:2 0.0.0.0:2",
		"-id|y|-raft|:1|-http|h:2|-join|y=h:1":     "h:1 0.0.0.0:1 h:2 h:2",
		"-id|y|-listen|[::]|-peers| y=h:1=h:2,":    "h:1 [::]:1 h:2 [::]:2",
	} {
		o, err := parseFlags(strings.Split(args, "|"), io.Discard)
		require.NoError(t, err, args)
		m := o.local[0]
		require.Equal(t, strings.Fields(want), []string{m.raft, o.listenAddress(0, m.raft), m.http, o.listenAddress(1, m.http)}, args)
	}
	for args, want := range map[string]string{
		"-id|d|-join|h:1": "want id=address", "-id|d|-join|a=http://h:1": "without a scheme", "-id|d|-join|a=h:1,a=h:2": "twice",
		"-id|d|-join=": "want id=address", "-peers|,": "want id=raft=http", "-listen|:7000": "without a port",
		"-hosts|kv:8001": "without a scheme or a port",
	} {
		_, err := parseFlags(strings.Split(args, "|"), io.Discard)
		require.ErrorContains(t, err, want, args)
	}
}

func TestJoiningFounderMovesIfItsPortIsTaken(t *testing.T) {
	taken, err := net.Listen("tcp", anyPort)
	require.NoError(t, err)
	defer taken.Close()
	address := taken.Addr().String()
	args := []string{"-id", "c", "-join", "x=127.0.0.1:1", "-peers", "c=" + address + "=" + withHost("localhost", address)}
	o, err := parseFlags(append(args, "-listen", "127.0.0.1"), io.Discard)
	require.NoError(t, err)
	listeners, err := listenAll(o)
	require.NoError(t, err)
	for use, advertised := range []string{o.local[0].raft, o.local[0].http} {
		require.Equal(t, listeners["c"][use].Addr().String(), advertised)
		require.NoError(t, listeners["c"][use].Close())
	}

	o, err = parseFlags(append(args, "-raft", address), io.Discard)
	require.NoError(t, err)
	_, err = listenAll(o)
	require.Error(t, err, "an explicit address must not change")
}

func TestBadFlagsAreReportedAllAtOnce(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "a.raft"), 0o777))
	tests := map[string]struct {
		args []string
		want []string
	}{
		"unknown flag":  {[]string{"-port", "1"}, []string{"-port"}},
		"arguments":     {[]string{"a", "b"}, []string{`["a" "b"]: want flags only`}},
		"unknown node":  {[]string{"-id", "z"}, []string{"-id z: -peers has no such node"}},
		"address alone": {[]string{"-raft", "127.0.0.1:5001"}, []string{"go with -id"}},
		"other addresses": {[]string{"-id", "a", "-raft", "h:1", "-http", "h:2"}, []string{
			"-peers has node a at 127.0.0.1:5001", "-peers has node a at 127.0.0.1:8001",
		}},
		"twice":          {[]string{"-peers", "a=h:1=h:2,a=h:1=h:1"}, []string{`"a" occurs twice`, `"h:1" occurs twice`}},
		"bad id":         {[]string{"-peers", "a!=h:1=h:2,b?=h:3=h:4"}, []string{`"a!"`, `"b?"`}},
		"small segments": {[]string{"-segment-bytes", "1"}, []string{"SegmentBytes is 1: want 65536"}},
		"no snapshots":   {[]string{"-snapshot-entries", "-1"}, []string{"SnapshotEntries is -1: want 1"}},
		"empty data":     {[]string{"-id", "a", "-data", ""}, []string{"-data is empty"}},
		"data of all":    {[]string{"-id", "a", "-data", dir}, []string{"node a has its data in " + filepath.Join(dir, "a.raft")}},
		"join, nobody":   {[]string{"-join"}, []string{"-join goes with -id, -raft and -http"}},
		"join, nowhere":  {[]string{"-join", "-id", "d", "-raft", "h"}, []string{"-raft: address h: missing port", "-http: missing port"}},
		"join, bad id":   {[]string{"-join", "-id", "d!", "-raft", "h:1", "-http", "h:2"}, []string{`ID "d!"`}},
		"many": {[]string{"-id", "z", "-peers", "a=h=h:2,b=h:3,c=:4=h:5,d=h:6=h:0", "x"}, []string{
			"want flags only", `node "a": address h: missing port`, `"b=h:3": want id=raft=http`,
			"address :4: want a host and a port", "address h:0: want a host and a port", "-id z",
		}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			var stderr bytes.Buffer
			require.Equal(t, 2, run(test.args, io.Discard, &stderr))
			for _, want := range append(test.want, "Usage:") {
				require.Contains(t, stderr.String(), want)
			}
		})
	}
}

func TestHelp(t *testing.T) {
	var stderr bytes.Buffer
	require.Equal(t, 0, run([]string{"-help"}, io.Discard, &stderr))
	require.Contains(t, stderr.String(), "resumes\nfrom there after a restart")
	require.Contains(t, stderr.String(), "-data")
	require.Contains(t, stderr.String(), "-peers")
}

func TestOnlyMembersAndNodesWithJoinAreAdmitted(t *testing.T) {
	request := func(args ...string) raft.JoinRequest {
		o, err := parseFlags(args, t.Output())
		require.NoError(t, err)
		return raft.JoinRequest{Member: raft.Member{ID: "a", Metadata: o.config("a").Metadata}}
	}
	require.NoError(t, admit(t.Context(), request("-id", "a", "-join", "b=127.0.0.1:5002")))
	restarted := request("-id", "a")
	require.ErrorContains(t, admit(t.Context(), restarted), "-join")
	restarted.Current = &restarted.Member
	require.NoError(t, admit(t.Context(), restarted))
}
