package main

// offlineCommands work on backups, and on the directories of stopped nodes.
var offlineCommands = []*command{
	{
		names: []string{"inspect", "info"}, args: "DIR...", run: (*tool).inspect,
		summary: "show which node owns a directory, and where its log ends",
		details: `Given several directories, it says which to recover. Changes nothing. It skips a
damaged snapshot, which "verify" reports. It lists all groups in the directory of a host,
or in a set of backups. It never chooses a witness, but warns if that has the latest log.`,
		example: "inspect node1.raft node2.raft",
	},
	{
		names: []string{"log", "logs"}, args: "DIR", flags: "from n", run: (*tool).log,
		summary: "print the entries of the log",
		details: `The table shows 48 bytes of each command. -o json prints an object per line, with
all data in base64. The last entries may be uncommitted. Changes nothing.
A damaged log is printed up to the damage, and the exit code is 6. Retained entries
that a recovery has set aside come first. DIR may also be their file, even while the node runs.`,
		example: "log node1.raft -from 100 -n 20",
	},
	{
		names: []string{"verify"}, args: "DIR...", run: (*tool).verify,
		summary: "check the log and every snapshot",
		details: `Changes nothing. Lists every damaged file, and then exits with 6. Given a file, it
checks it as a backup. It checks all groups in the directory of a host, and all backups in a
set or a folder. It exits with 1 after an unfinished restore or adoption. What to do about damage:
  - The others have a leader: start the node, and it heals. With Config.Repair off,
    set a plain node's data aside and start it, and it rejoins. On a host,
    keep the directory, delete only that replica with "replica delete", and "add" it.
  - They can never elect one: "recover" an undamaged member, or "restore" a backup.
  - This is the last copy: "salvage" its snapshot.
See docs/operations/failures.md#damaged-files.`,
		example: "verify node1.raft",
	},
	{
		names: []string{"recover"}, args: "DIR [ID|DIR|FILE]...", flags: "yes force new-address dry-run", run: (*tool).recover,
		summary: "make a survivor the only member, after a majority is lost",
		details: `THIS CAN LOSE ACKNOWLEDGED COMMANDS. If the lost data can be brought back, do that instead.
A witness cannot be recovered. If it and the remaining data members are a majority, start them.
For nodes, with the arguments DIR ID:
  1. Stop all remaining nodes, and copy their directories.
  2. "inspect" all directories in one command. It says which to recover.
  3. Recover that one only, and start it as before.
  4. Start other plain nodes without their data, and "add" them.
For hosts, stop all remaining ones and name all their directories, without an ID:
  raftctl recover host1.raft host4.raft
Any other host counts as lost. The plan is shown first. It recovers each group without a
majority from its newest replica, and deletes the older ones.
If the directories are on several machines:
  1. On each, run "raftctl inspect DIR -o json >HOST.json". Copy all these files to each machine.
  2. On each, run "raftctl recover DIR *.json".
If the command is interrupted, repeat it.
A state that has diverged needs -force, and becomes that of the cluster.
A directory that lacks its snapshot needs -force. That is right only for a state
machine that keeps its own state. See docs/operations/failures.md#lost-majority.`,
		example: "recover node1.raft node1",
	},
	{
		names: []string{"salvage"}, args: "DIR FILE", flags: "diverged force", run: (*tool).salvage,
		summary: "make a backup from a directory's newest good snapshot",
		details: `For the last survivor, if its log is damaged. The backup lacks all commands after the
snapshot, so prefer to "recover" an undamaged member. Changes nothing in DIR, so FILE
must be outside it. A FILE that exists is treated as by "backup", also with -force.
See docs/operations/failures.md#lost-majority.`,
		example: "salvage node1.raft last.backup",
	},
	{
		names: []string{"restore", "snapshot restore"}, args: "FILE DIR ID ADDRESS", flags: "priority metadata only except", run: (*tool).restore,
		summary: "start a new cluster from a backup, or all groups from a set",
		details: `DIR must be missing or empty. It may be a mount point, and have lost+found. ID and the
Raft ADDRESS are those of the first member. Restore that one only: the others join it.
FILE is a backup or a .snap file, plain or gzip, or - for standard input.
If the command is interrupted, repeat it. Until it finishes, no node starts on DIR.
If FILE is a set, DIR is that of a stopped host, which may have other groups. Restore each
group on one host only, start all hosts, and run "raftctl rebalance -voters 3".
For a cluster that runs, see "raftctl help replace-state".
See docs/operations/backup.md.`,
		example: "restore monday.backup node1.raft node1 10.0.0.1:7000",
	},
	{
		names: []string{"adopt"}, args: "DIR HOSTDIR GROUP", run: (*tool).adopt,
		summary: "move a node's data into a host, as its replica of a group",
		details: `The node and the host must be stopped, and have the same ID. HOSTDIR is created if needed.
NO NODE STARTS ON DIR AFTERWARDS. If the command is interrupted, repeat it.
As group 0, a cluster converts one member at a time. For another number, stop all members.
The other offline commands take HOSTDIR/groups/GROUP as their DIR.`,
		example: "adopt node1.raft host1.raft 0",
	},
	{
		names: []string{"snapshot inspect"}, args: "FILE", run: (*tool).inspectBackup,
		summary: "check a backup, and show what it covers",
		details: `Exits with 6 if it is damaged or cut off. FILE is a backup or a .snap file, plain or
gzip, or - for standard input.`,
		example: "snapshot inspect monday.backup",
	},
	keygenCommand,
}
