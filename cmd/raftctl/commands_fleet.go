package main

// fleetCommands are only for fleets. The address of any one host is enough for them.
var fleetCommands = []*command{
	{
		names: []string{"fleet"}, flags: "wait", online: true, scope: wholeFleet, run: (*tool).fleetStatus,
		summary: "show the hosts, the tables, and why shards move or wait",
		details: `Exits with 4 unless the fleet has settled: all hosts are up or retired, all shards are healthy,
and nothing is left to do. -wait waits for that. It lists 10 moves and 10 waits, and -o json 100.`,
		example: "fleet -wait -addr 127.0.0.1:8001/raft",
	},
	{
		names: []string{"table create"}, args: "NAME SHARDS", online: true, scope: wholeFleet, run: inFleet((*fleet).createTable),
		summary: "create a table, also while a host is down",
		details: `NAME is text of up to 255 bytes. The number of shards cannot change later, and idle ones sleep,
so begin with many. Waits until the table serves. The command may be repeated, with the same number.`,
		example: "table create accounts 64",
	},
	{
		names: []string{"table drop"}, args: "NAME", flags: "yes", online: true, scope: wholeFleet, run: inFleet((*fleet).dropTable),
		summary: "delete a table with all its data",
		details: `THE DATA IS LOST, so it asks first. Waits until the events of the table are delivered.
The handler needs AllowDelete.`,
		example: "table drop accounts",
	},
	{
		names: []string{"pause"}, online: true, scope: wholeFleet, run: inFleet((*fleet).pause),
		summary: "keep the planner from moving replicas",
		details: `Shards go on serving. No dead host is replaced and none is retired until "resume", also after restarts.`,
		example: "pause",
	},
	{
		names: []string{"resume"}, online: true, scope: wholeFleet, run: inFleet((*fleet).resume),
		summary: "let a paused planner move replicas again",
		details: `It does not wait for the moves. "fleet -wait" does.`,
		example: "resume",
	},
	{
		names: []string{"restore"}, args: "DIR", flags: "force yes", online: true, scope: wholeFleet, run: (*tool).restoreFleet,
		summary: "restore the tables of a set of backups into a running fleet",
		details: `DIR is a set that "backup" has taken of a fleet, which may have had other hosts. Nothing changes
before the whole set is checked. The tables serve once all their shards are filled, and other tables
stay as they are. If the command is interrupted, repeat it. The handler needs AllowRestore.
If a table of the set exists, as after a program has created it at its start, the command refuses.
-force asks, and then DROPS THOSE TABLES first, for which the handler needs AllowChanges and AllowDelete.`,
		example: "restore monday -addr 127.0.0.1:8001/raft",
	},
}
