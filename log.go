package raft

// The entries of the log, as users see them. The rules of the log are in core_log.go.

// InspectLog calls visit for each entry from the index first on that a data directory still has, until
// visit returns false. The last entries may be uncommitted. In a damaged directory it visits the entries
// before the damage, and then returns the error. In all else it is like [InspectSurvivor].
func InspectLog(dataDir string, first Index, visit func(LogEntry) bool) error {
	return inspectLog(dataDir, first, visit)
}
