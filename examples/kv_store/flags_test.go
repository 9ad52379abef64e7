package main

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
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
