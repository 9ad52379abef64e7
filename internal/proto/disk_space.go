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
}
