// Package recovery works on a data directory while no node runs on it. It inspects the directory, recovers
// a cluster from one survivor, restores and salvages backups, separates a copy from its original, and moves a
// node's data into a host. A replica on a host is named by the path <host's directory>/groups/<number>.
//
// backup_rule.go decides what a backup may replace, and backup_file.go writes one to a file. For all groups of a host at once,
// backup_set.go writes a set of backups, backup_manifest.go lists it, and restore_host.go restores it.
// inspect_host.go describes the survivors of a loss, plan.go decides about their groups, and recover_host.go follows that plan.
package recovery
