package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

type command struct {
	names  []string // the name, then its aliases
	args   string   // optional ones in brackets
	flags  string   // beyond the common ones
	online bool     // it talks to a running node
	scope  scope
	run    func(*tool, context.Context) error

	summary, details, example string
}

var commands = slices.Concat(onlineCommands, fleetCommands, offlineCommands)

// onlineCommands talk to running nodes.
var onlineCommands = []*command{
	{
		names: []string{"status"}, args: "[ID]", online: true, scope: eitherScope, run: (*tool).status,
		summary: "show one node, and why it makes no progress",
		details: `Without ID it shows the first running node of -addr. Exits with 4 if it is not ready.
On hosts it shows a whole host, unless -group is given.`,
		example: "status -addr 127.0.0.1:8001/raft",
	},
	{
		names: []string{"members", "list-peers", "member list", "members list"}, online: true, run: (*tool).members,
		summary: "show all members, as each sees itself",
		details: `Works without a leader. Exits with 4 if the cluster accepts no writes, a member is not ready,
or the addresses belong to different clusters.`,
		example: "members -addr http://127.0.0.1:8001/raft -o json",
	},
	{
		names: []string{"found"}, args: "ID...", flags: "yes", online: true, run: (*tool).found,
		summary: "begin a new cluster although some of its Peers cannot come",
		details: `Name a majority of Peers, all of them running. -addr must include one of them. The others
join when they start. IF THE CLUSTER EXISTS ON THE OTHERS, THIS BEGINS A SECOND, EMPTY ONE.
So it asks first, and refuses if a node of -addr knows a cluster. If a majority has lost its
data, see "raftctl help recover" instead. See docs/guide/starting-a-cluster.md.`,
		example: "found db1 db2",
	},
	{
		names: []string{"add", "member add"}, args: "ID ADDRESS", flags: "learner priority metadata replaces", online: true, run: inCluster((*tool).add),
		summary: "add or change a member, or replace one that lost its data",
		details: `ADDRESS is the Raft address, not that of the admin handler. First start the new node,
with no data. A host opens a new replica by itself, and keeps its other
groups. The command may be repeated. A member that lost its data need not be removed
first: the command does that. If it fails afterwards, start the node and repeat it.
-priority 0 and -metadata "" clear those settings. With -replaces it takes the place of another
member in one change, once it has caught up. That one may be dead. See docs/operations/members.md.`,
		example: "add node4 10.0.0.4:7000 -learner",
	},
	{
		names: []string{"promote", "member promote"}, args: "ID", online: true, run: inCluster((*tool).promote),
		summary: "make a learner a voter",
		details: `Waits until the learner has caught up.`,
		example: "promote node4 -timeout 5m",
	},
	{
		names: []string{"remove", "member remove"}, args: "ID", flags: "force", online: true, run: inCluster((*tool).remove),
		summary: "remove a member",
		details: `Needs a leader. -force removes it even if the running voters are then not a majority,
which stops the cluster until they are. If a majority is lost for good, see "raftctl help recover".`,
		example: "remove node3 -addr 127.0.0.1:8001/raft,127.0.0.1:8002/raft",
	},
	{
		names: []string{"transfer", "transfer-leader"}, args: "[ID]", online: true, run: inCluster((*tool).transfer),
		summary: "hand leadership to another voter",
		details: `Without ID the leader chooses by priority among the voters that can serve. A witness cannot.`,
		example: "transfer node2",
	},
	{
		names: []string{"snapshot"}, online: true, run: inCluster((*tool).snapshot),
		summary: "make a node take a snapshot and compact its log",
		details: `The snapshot stays on the node. For files see "snapshot save", "snapshot inspect"
and "snapshot restore".`,
		example: "snapshot",
	},
	{
		names: []string{"backup", "snapshot save"}, args: "FILE", flags: "stale diverged only except force yes", online: true, scope: eitherScope, run: (*tool).backup,
		summary: "save the state of the cluster to a file, or all groups to a directory",
		details: `The backup comes from the first node that has every acknowledged write. Without a leader
it comes from the most advanced node, with a warning. FILE is replaced only once the
backup is complete and checked. It may be a link, a pipe, or - for standard output.
On hosts, without -group, FILE is a directory. It gets a set: a backup of each group, and
last a manifest. An earlier set there is replaced once the new one is complete.
On a fleet one address is enough. The set has the catalog and every shard, or the command fails,
so -only, -except, -stale and -diverged are refused. "restore DIR" brings it back.
-force is needed to replace a backup that is newer or of another cluster, a set with further
groups, or a file that is no backup. It also accepts that hosts may have groups that do not show.
An earlier backup is deleted only if the new one continues it. Otherwise it is kept, as
FILE.kept-1 or FILE/kept-1. FILE must be outside all data directories.
See docs/operations/backup.md.`,
		example: "backup monday.backup",
	},
	{
		names: []string{"replace-state"}, args: "FILE", flags: "yes force only except parallel", online: true, scope: eitherScope, run: (*tool).replaceState,
		summary: "restore a backup into the running cluster",
		details: `THIS DISCARDS THE STATE OF ALL MEMBERS. Take a "backup" first. The members stay, indexes
jump, and all sessions end. -addr must include the leader, whose handler needs AllowRestore.
FILE is a backup or a .snap file, plain or gzip, or - for standard input, which needs -yes.
The command waits as long as the leader answers. Only after exit code 5 is it unknown
whether the state is replaced. A backup of another group or cluster name needs -force.
On hosts FILE may be a set, and each of its groups is restored. A set also needs -force if it is
from before a restore or a recovery. To start a new cluster instead, see "raftctl help restore".
See docs/operations/backup.md.`,
		example: "replace-state monday.backup",
	},
	{
		names: []string{"events"}, flags: "f", online: true, scope: eitherScope, run: (*tool).events,
		summary: "print the recent events of a node",
		details: `With -f it exits with 3 when the node stops. -o json prints an object per line.`,
		example: "events -f",
	},
	{
		names: []string{"groups"}, flags: "n sort only except wait voters", online: true, scope: wholeHosts, run: (*tool).groups,
		summary: "show the groups of hosts, the troubled ones first",
		details: `Each group has one row, from the host where it is worst off. A table has 40 rows unless -n
is given. Exits with 4 if a group is troubled or has two clusters, or a host does not answer, or
has part in a group and is not ready. With -voters it does so too if a group has fewer. -wait
waits until none of that holds. The other commands work on one group with -group.`,
		example: "groups -wait -except 17",
	},
	{
		names: []string{"retire"}, args: "HOST...", flags: "yes force dry-run voters parallel", online: true, scope: wholeHosts, run: (*tool).retire,
		summary: "move all replicas off a host, which may be dead",
		details: `Give -addr all hosts. Shows the plan and asks. Each replica is replaced in one change, and
is deleted once its group has removed it. If no other host can take it, it is only removed, provided
that 3 voters are left, or -voters. With -voters, groups with fewer get more. Exits with 1 if a
group cannot move, and says why. If the command is interrupted, repeat it. It fails for a HOST that
neither answers nor is a member. -force accepts one, as when a dead host is retired already.
A witness is never replaced, only removed. See docs/operations/hosts.md#add-and-retire-hosts.
On a fleet one address is enough, and -yes is the only flag of its own. The planner moves the replicas,
and goes on if the command ends. The command waits as long as moves are made. The ID stays barred.`,
		example: "retire host2",
	},
	{
		names: []string{"rebalance"}, flags: "yes dry-run voters parallel", online: true, scope: wholeHosts, run: (*tool).rebalance,
		summary: "spread the replicas over the hosts and their zones",
		details: `Give -addr all hosts, new ones too. Works like "retire", and also deletes the replicas
that their groups have removed. With -voters, groups that have fewer get more, as they need
after "restore" or "recover". See docs/operations/hosts.md#add-and-retire-hosts.
A fleet balances itself. There the command moves nothing, and waits until the fleet has settled.
It fails if the planner is paused, or makes no move for -timeout (default 10m).`,
		example: "rebalance -voters 3",
	},
	{
		names: []string{"replica stop"}, args: "HOST GROUPS", flags: "force", online: true, scope: wholeHosts,
		run:     replicaCommand{http.MethodPost, "/stop", "%s has stopped %s.", true}.run,
		summary: "stop replicas on a host",
		details: `GROUPS is a number, or a list such as 1-8,17. The replicas stay members, and start again with
the host. -force stops one even if its group has no majority without it.`,
		example: "replica stop host2 17",
	},
	{
		names: []string{"replica start"}, args: "HOST GROUPS", online: true, scope: wholeHosts,
		run:     replicaCommand{http.MethodPost, "/start", "%s runs %s.", false}.run,
		summary: "start replicas that have stopped",
		details: `GROUPS is a number, or a list such as 1-8,17.`,
		example: "replica start host2 17",
	},
	{
		names: []string{"replica delete"}, args: "HOST GROUPS", flags: "yes force", online: true, scope: wholeHosts,
		run:     replicaCommand{http.MethodDelete, "", `%s has no replica of %s. "raftctl help add" says how it becomes a member again.`, true}.run,
		summary: "delete replicas on a host, with their logs and snapshots",
		details: `GROUPS is a number, or a list such as 1-8,17. The members of the groups do not change. The handler
needs AllowDelete, unless the group has removed the replica. -force deletes one even if
no majority runs without it, WHICH CAN LOSE ACKNOWLEDGED COMMANDS. It also accepts a group
that no host has.`,
		example: "replica delete host2 17",
	},
	{
		names: []string{"drain"}, args: "[ID]", online: true, scope: wholeHosts, run: (*tool).drain,
		summary: "make a host hand over all leadership",
		details: `Waits until the host leads no group. It still votes and serves, and refuses new replicas,
until "undrain" or a restart. With several addresses, ID says which host is meant.
See docs/operations/hosts.md#update-hosts.`,
		example: "drain host2 -timeout 5m",
	},
	{
		names: []string{"undrain"}, args: "[ID]", online: true, scope: wholeHosts, run: (*tool).undrain,
		summary: "let a drained host lead again",
		details: `Leadership returns to it by Priority, or with BalanceLeaders.`,
		example: "undrain host2",
	},
}

// findForms returns the commands with the longest name that words begin with. They differ in their arguments.
func findForms(words []string) (forms []*command, args []string) {
	for n := min(2, len(words)); n > 0 && forms == nil; n-- {
		for _, c := range commands {
			if slices.Contains(c.names, strings.ToLower(strings.Join(words[:n], " "))) {
				forms, args = append(forms, c), words[n:]
			}
		}
	}
	return forms, args
}

// findCommand returns the form that takes so many arguments, or else the last. It returns nil if there is none.
func findCommand(words []string) (c *command, args []string) {
	forms, args := findForms(words)
	for _, c = range forms {
		if c.takes(len(args)) {
			break
		}
	}
	return c, args
}

func (c *command) takes(args int) bool {
	most := len(strings.Fields(c.args))
	return (args <= most || strings.HasSuffix(c.args, "...")) && args >= most-strings.Count(c.args, "[")
}

// unknownCommand names the commands that begin with a word, if there are any.
func unknownCommand(word string) error {
	var names []string
	for _, c := range commands {
		if strings.HasPrefix(c.names[0], strings.ToLower(word)+" ") {
			names = append(names, c.names[0])
		}
	}
	if len(names) == 0 {
		return failf(exitUsage, "unknown command %q", word)
	}
	return failf(exitUsage, "%q needs its second word: want %s", word, strings.Join(names, ", "))
}

func (c *command) usage() string { return strings.TrimSpace(c.names[0] + " " + c.args) }

func (c *command) flagNames() []string {
	names := append(strings.Fields(c.flags), "o")
	if c.online && c.scope != wholeHosts && c.scope != wholeFleet {
		names = append(names, "group")
	}
	if c.online {
		names = append(names, "addr", "timeout", "cacert", "cert", "key")
	}
	return names
}

// check refuses flags of other commands, and wrong arguments. An empty one is usually an unset variable.
func (c *command) check(flags *flag.FlagSet, args []string) (err error) {
	if !c.takes(len(args)) || slices.Contains(args, "") {
		return fmt.Errorf("the arguments are %q: want raftctl %s", args, c.usage())
	}
	flags.Visit(func(f *flag.Flag) {
		if !slices.Contains(c.flagNames(), cmp.Or(flagAliases[f.Name], f.Name)) {
			err = fmt.Errorf("%s has no flag -%s", c.names[0], f.Name)
		}
	})
	return err
}
