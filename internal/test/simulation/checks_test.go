package simulation

// check is a promise, with the event that a run counts once it has put that promise to the test. A sweep fails if fewer of its runs
// have done so than these shares, which are about two thirds of the usual ones.
type check struct {
	promise, event string
	nodes, hosts   percent // 0: it does not concern that kind
}

var checks = []check{
	{"acknowledged commands stay", "operations done", 90, 90},
	{"they survive power cuts", "writes cut short", 15, 25},
	{"the last good copy stays", "audits of the copies", 90, 90},
	{"a command in a session runs once", "retries found executed", 15, 10},
	{"a job's command keeps to its term", "commands of jobs refused", 15, 10},
	{"outcomes are resolved exactly", "resolutions checked", 25, 15},
	{"reads see what was committed", "reads, confirmed", 90, 90},
	{"reads by a lease do so too", "reads by a lease on sound clocks", 15, 11},
	{"a lease ends before the next leader commits", "leases of replaced leaders tried", 14, 7},
	{"no read uses a partial state", "reads amid a restore", 10, 8},
	{"a feed has what was executed", "pieces of feeds checked", 30, 50},
	{"a feed leaves out repeats", "repeats that a feed left out", 15, 14},
	{"retained entries stay", "retentions recorded", 30, 50},
	{"a new member retains what its leader does", "retentions inherited", 10, 12},
	{"readers catch up", "readers that caught up", 30, 50},
	{"the status is true", "statuses checked", 90, 50},
	{"a witness forgets only what a data quorum has", "compactions of witnesses checked", 10, 14},
	{"a full witness keeps to its bound", "witnesses that were filled", 1, 1},
	{"a log is compacted only behind a synced state", "state machines synced", 15, 35},
	{"scrubbing finds damage", "scrubs that found damage", 35, 5},
	{"damage is repaired", "storage repaired", 4, 6},
	{"a diverged member is named", "diverged members that all had to name", 7, 1},
	{"a full disk stops no node", "disk is full", 9, 7},
	{"backups are consistent", "backups shelved", 20, 20},
	{"a restore succeeds", "restores after the faults", 15, 10},
	{"a recovery keeps its log", "recoveries", 6, 4},
	{"a majority commits once the faults end", "fresh commands done", 90, 90},
	{"all get ready without an operator", "clusters that got ready", 45, 25},
	{"a majority serves beside sick members", "majorities that served beside sick members", 14, 8},
	{"ready is true", "members stopped after all were ready", 20, 15},
	{"ready is true beside sick members", "members stopped beside sick ones", 4, 2},
	{"ready is true after a lost disk", "disks lost in a rolling update", 3, 5},
	{"a host that lacks a replica is not ready", "hosts that had to miss a replica", 0, 3},
	{"a removed member finds out", "members that missed their removal and found out", 2, 2},
	{"one snapshot is enough under load", "catch-ups under load", 5, 2},
	{"a wiped host heals", "wiped replicas that healed", 0, 15},
	{"a known older copy promises nothing", "older copies with a state ahead of its log", 0, 3},
	{"groups commit beside a noisy one", "groups that committed beside a noisy one", 0, 13},
	{"a sleeping group replaces its leader", "sleeping leaders that were replaced", 0, 15},
	{"stopped replicas hold nothing", "budgets found returned", 0, 90},
}
