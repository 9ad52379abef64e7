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
For a fleet, the address of any one host is enough.
Credentials come from $RAFTCTL_TOKEN (bearer) or $RAFTCTL_USER (NAME:PASSWORD).
With them an address beyond loopback means https://, unless it begins with http://.

Exit codes: 0 done, 1 failed or refused, 2 wrong usage, 3 no node reached, 4 no leader,
a member not ready, a troubled group, an unsettled fleet or two clusters, 5 outcome of a
change unknown, 6 damaged data.
`

func printOverview(out io.Writer) error {
	w := newTable(out)
	list := func(title string, commands []*command) {
		fmt.Fprintf(w, "\n%s:\n", title)
		for _, c := range commands {
			fmt.Fprintf(w, "  %s\t%s\n", c.usage(), c.summary)
		}
	}
	fmt.Fprintln(w, "Usage: raftctl COMMAND [ARGUMENTS] [FLAGS]")
	list("On a running node", onlineCommands)
	list("On a fleet, beside backup, retire and rebalance", fleetCommands)
	list("Offline, on backups and the directories of stopped nodes", offlineCommands)
	fmt.Fprint(w, overviewEnd)
	return w.Flush()
}

func printHelp(out io.Writer, forms []*command, flags *flag.FlagSet) error {
	w := newTable(out)
	for i, c := range forms {
		if i > 0 {
			fmt.Fprintln(w)
		}
		c.describe(w, flags)
	}
	return w.Flush()
}

func (c *command) describe(w io.Writer, flags *flag.FlagSet) {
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
}
