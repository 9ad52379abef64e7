package main

// offlineCommands work on backups, and on the directories of stopped nodes.
var offlineCommands = []*command{
	{
		names: []string{"inspect", "info"}, args: "DIR", run: (*tool).inspect,
		summary: "show whose directory it is, and where its log ends",
		details: `Changes nothing. It passes over a damaged snapshot, which "verify" reports.`,
		example: "inspect node1.raft",
	},
	{
		names: []string{"log", "logs"}, args: "DIR", flags: "from n", run: (*tool).log,
		summary: "print the entries of the log",
		details: `Of a command the table shows 48 bytes. -o json prints an object per line, with
all data in base64. The last entries may be uncommitted. Changes nothing.`,
		example: "log node1.raft -from 100 -n 20",
	},
	{
		names: []string{"verify"}, args: "DIR", run: (*tool).verify,
		summary: "check the log and every snapshot",
		details: `Changes nothing. Exits with 6 if something is damaged. If the other members have a
leader, move the directory away, start the node with Config.Join and "add" it.
If they have none for good, "recover" an undamaged member, or "restore" a backup.`,
		example: "verify node1.raft",
	},
	{
		names: []string{"recover"}, args: "DIR ID", flags: "yes new-address", run: (*tool).recover,
		summary: "make a survivor the only member, after a majority is lost",
		details: `THIS CAN LOSE ACKNOWLEDGED COMMANDS. If the lost disks can come back, wait for them.
  1. Stop all nodes that are left, and copy their directories.
  2. "inspect" each. Choose the highest last term, then the highest last index.
  3. Recover that one only, and start it as before.
  4. Start the others with empty directories and Config.Join, and "add" them.`,
		example: "recover node1.raft node1",
	},
	{
		names: []string{"restore", "snapshot restore"}, args: "FILE DIR ID ADDRESS", flags: "priority metadata", run: (*tool).restore,
		summary: "begin a new cluster from a backup",
		details: `DIR must be missing or empty. ID and the Raft ADDRESS are those of the first member.
FILE may be - for standard input.`,
		example: "restore monday.backup node1.raft node1 10.0.0.1:7000",
	},
	{
		names: []string{"snapshot inspect"}, args: "FILE", run: (*tool).inspectBackup,
		summary: "check a backup, and show what it covers",
		details: `Exits with 6 if it is damaged or cut off. FILE may be - for standard input.`,
		example: "snapshot inspect monday.backup",
	},
}
