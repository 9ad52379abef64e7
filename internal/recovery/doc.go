// Package recovery works on a data directory while no node runs on it. It inspects the directory, recovers
// a cluster from one survivor, restores and salvages backups, separates a copy from its original, and moves a
// node's data into a host. A replica on a host is named by the path <host's directory>/groups/<number>.
package recovery
