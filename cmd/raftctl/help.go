package main

import (
	"flag"
	"fmt"
	"io"
	"strings"
)

const overviewEnd = `
Examples:
  export RAFTCTL_ADDR=127.0.0.1:8001/raft,127.0.0.1:8002/raft,127.0.0.1:8003/raft
  raftctl members
  raftctl status -addr https://db1.example.com/raft -o json
  raftctl help recover

-addr is where the application serves admin.Handler, not the Raft address. Given several,
raftctl uses the first that can do the job. Changes and backups need AllowChanges there.
On hosts, which serve admin.HostHandler, -group chooses the group of a command.
Credentials come from $RAFTCTL_TOKEN (bearer) or $RAFTCTL_USER (NAME:PASSWORD).
With them an address beyond loopback means https://, unless it begins with http://.

Exit codes: 0 done, 1 failed or refused, 2 wrong usage, 3 no node reached, 4 no leader,
a member not ready, a troubled group or two clusters, 5 outcome of a change unknown,
6 damaged data.
`

func printOverview(out io.Writer) error {
	w := newTable(out)
	list := func(title string, online bool) {
		fmt.Fprintf(w, "\n%s:\n", title)
		for _, c := range commands {
			if c.online == online {
				fmt.Fprintf(w, "  %s\t%s\n", c.usage(), c.summary)
			}
		}
	}
	fmt.Fprintln(w, "Usage: raftctl COMMAND [ARGUMENTS] [FLAGS]")
	list("On a running node", true)
	list("Offline, on backups and the directories of stopped nodes", false)
	fmt.Fprint(w, overviewEnd)
	return w.Flush()
}

func (c *command) printHelp(out io.Writer, flags *flag.FlagSet) error {
	w := newTable(out)
	fmt.Fprintf(w, "Usage: raftctl %s [FLAGS]\n", c.usage())
	for _, alias := range c.names[1:] {
		fmt.Fprintf(w, "Alias: raftctl %s\n", alias)
	}
	fmt.Fprintf(w, "\n%s%s.\n%s\n", strings.ToUpper(c.summary[:1]), c.summary[1:], c.details)
	fmt.Fprintf(w, "\nExample:\n  raftctl %s\n\nFlags:\n", c.example)
	for _, name := range c.flagNames() {
		value, usage := flag.UnquoteUsage(flags.Lookup(name))
		fmt.Fprintf(w, "  -%s %s\t%s\n", name, value, usage)
	}
	return w.Flush()
}
