package main

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/raft/raft"
)

// printWelcome describes the node, and prints commands to try once there is a leader.
func printWelcome(ctx context.Context, o options, node *raft.Node, stdout io.Writer) {
	var b strings.Builder
	fmt.Fprintf(&b, "\nA replicated key-value store. Its data is in %s.\n", list(o.dataDirs()))
	switch {
	case len(o.joinPeers) > 0:
		fmt.Fprintf(&b, "This is node %s, which serves at http://%s and joins the cluster by itself.\n", o.local[0].id, o.local[0].http)
	case o.join:
		m := o.local[0]
		fmt.Fprintf(&b, "This is node %s. If it is in no cluster yet it waits until one adds it:\n\n  curl -L -X POST 'http://%s/members?%s'\n",
			m.id, o.members[0].http, m.query())
	case len(o.local) < len(o.members):
		fmt.Fprintf(&b, "This is node %s. The first start needs all %d nodes; after that, %d are enough.\n",
			o.local[0].id, len(o.members), len(o.members)/2+1)
		fmt.Fprintln(&b, "One that is killed and started again comes back with its data, and catches up.")
	}
	if o.witness {
		fmt.Fprintln(&b, "It is a witness: it keeps no keys and values, and redirects reads too. Add -L to each curl.")
	}
	fmt.Fprintf(&b, "The live page is at http://%s/raft/\n\n", o.local[0].http)
	io.WriteString(stdout, b.String())

	known := o.members
	if o.join { // -peers may describe another cluster
		known = o.local
	}
	for l := range node.WatchLeader(ctx) { // its channel is closed when ctx ends
		if l.Leader != "" {
			fmt.Fprintf(stdout, "\nNode %s leads. Try, on any node (-L follows it to the leader, which writes):\n\n%s\nCtrl-C stops.\n\n",
				l.Leader, curlCommands(known))
			return
		}
	}
}

// query returns the parameters of POST /members for m.
func (m member) query() string {
	escape := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "%3A", ":") } // keeps addresses readable
	return fmt.Sprintf("id=%s&raft=%s&http=%s", escape(string(m.id)), escape(m.raft), escape(m.http))
}

// curlCommands returns commands to try.
func curlCommands(members []member) string {
	at := func(i int) string { return "http://" + members[i%len(members)].http }
	return strings.Join([]string{
		"  curl -L -X PUT -d world " + at(0) + "/kv/hello",
		"  curl " + at(1) + "/kv/hello; echo",
		"  curl -L -d moon '" + at(2) + "/kv/hello?if=world'",
		"  curl -L -d 1 '" + at(0) + "/kv/counter?if-absent'",
		"  curl -L -X POST '" + at(1) + "/kv/counter?add=1'; echo",
		"  curl '" + at(1) + "/kv/counter?consistency=stale'",
		"  session=$(curl -s -L -X POST " + at(0) + "/sessions)",
		"  curl -L -X POST -H \"Idempotency-Key: $session-1\" '" + at(0) + "/kv/counter?add=1'; echo",
		"  curl -L -X DELETE " + at(1) + "/kv/hello",
		"  curl " + at(2) + "/status",
		"  curl -X POST " + at(2) + "/snapshot",
		"",
	}, "\n")
}
