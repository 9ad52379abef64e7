// Package recovery works on a data directory while no node runs on it. It inspects the directory, recovers
// a cluster from one survivor, restores and salvages backups, and separates a copy from its original.
package recovery
