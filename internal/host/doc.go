// Package host is what the replicas of many groups share: one log, one table of routes, the budgets, and the rules
// that say when a replica may begin. Like package replica it starts no goroutine and reads no clock. A raft.Host
// implements its [Env] with goroutines, and the simulation with a seeded scheduler.
//
//   - host.go: opening and closing the directory. tenant.go: the life of one replica on it.
//   - groups.go: creating and deleting replicas. routing.go: where a request goes, and which requests open a replica.
//   - admission.go: when the application discards the state of an earlier replica.
//   - listening.go: how the host waits for existing groups in place of their initial members.
//   - stand_in.go: how it tells initial members of its groups, in place of replicas that do not run.
//   - findings.go: what it knows about itself and about each replica, for package finding to judge.
//   - older_copy.go: how it finds that its log has lost writes, and gives up all replicas. state_check.go: how they wait for that.
//   - damaged_log.go: how it starts on a log whose records are damaged.
//   - label.go: what the log keeps about each group beside its hard state, tombstones too. label_writes.go: how that changes.
//   - writer.go: one write and one sync for all replicas. erasure.go: how discarded entries leave the files.
//   - offline.go: a host that does not run. adoption.go, restore.go: how that gets the data of a node, or of backups.
//   - node_dirs.go: the directories of nodes that lie among the groups by mistake.
//   - rosters.go: how hosts tell each other of their replicas. roster_findings.go: the second clusters and the poisoned groups that this shows.
//     holders.go: where they show a group that has moved.
//     roster_room.go: how much of them a host keeps.
//   - pulses.go: the links on which idle groups sleep. roll.go: how they send heartbeats to a host that has returned.
//     disk_watch.go: what they miss of the disk. probes.go: which peers this host can call.
//
// # The directory
//
// The files of the shared log, which package wal describes, lie in the directory itself. The key of a group's log is its
// number. The owner of the log is the host's ID, as text.
//
// A replica keeps all else in groups/<number>.<generation>, which is made when it is first needed. The generation counts
// the replicas that the group has had on this host. That directory has the layout of a node's, without the log.
package host
