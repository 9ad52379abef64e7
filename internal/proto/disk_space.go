package raft

// DiskSpace is a measurement of the volume of a data directory, in bytes. It is zero if the size is unknown.
type DiskSpace struct {
	Free, Total        int64
	FreeInodes, Inodes int64 // both 0 if the file system has no fixed number
	IsLimited          bool  // Free and Total are those of a quota, which the system does not state

	Log      int64 // all files of the log
	Recycled int64 // those of them that can be removed at once
	Spare    int64 // the one that the log will use next, if it has one
	Outsized int64 // an outsized one that a few entries keep from being removed
	Secured  int64 // what the log can write without taking free space
	Reserve  int64 // the part of Secured that commands must not use
	Segment  int64 // the size of the log's next file, at most
	Margin   int64 // the part of Free that only the log may take
	Entries  int64 // the largest write of commands that a shared log takes, unless Secured covers it

	Newest, Older, Unfinished int64 // files of snapshots

	Share LogShare
}

// LogShare describes a replica's part of a log that many groups share. It is zero if the replica has its own log.
type LogShare struct {
	Bytes       int64 // of the replica's entries
	Step        int64 // how far the replica's log may grow until the next measurement
	IsLong      bool  // the host has too many entries, and this log is among the longest
	IsFull      bool  // it has more than its part
	IsOverdrawn bool  // it also has what it may take while it writes a snapshot
	Compacted   Index // what the log on the disk had dropped by then; set only if it is long

	// A witness cannot compact at will. It is full once it keeps as much as all witnesses may still add together, which is
	// Unused. What remains after that is divided evenly, into Windows. All is what the logs keep together.
	Unused, Window, All int64
}
