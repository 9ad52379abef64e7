// Package wal is a write-ahead log on disk. Callers append entries, replace the end
// of the log, and compact its beginning. They may also discard the whole log and
// restart it at a later index. Entries are opaque bytes in runs of one term. The log
// also keeps a commit index, and a state of the caller that is replaced as a whole.
// Each [Log.Append] is atomic, and costs one write and one sync.
//
//	log, contents, err := wal.Open(vfs.OS(), "node1.raft", wal.Options{})
//	err = log.Append(wal.Batch{State: vote, Runs: []wal.Run{{Term: 2, First: 7, Count: 1, Body: entry}}})
//	runs, err := log.Read(5, 7, 1<<20)
//	err = log.Close()
//
// # What is assumed of the disk
//
// Once a sync has returned without an error, what was written before it is
// there after a crash, and the names that were there before the sync of a
// directory. A write that no sync followed may leave any of its sectors, in any
// order, whole or torn. It does not damage bytes beside it. A sync that failed
// says nothing about what it was to make durable, whatever a later one says:
// nothing is written after it.
//
// Another program may delete, move or replace an open file. So after its sync an Append
// checks that the name of the segment still leads to the file that it wrote.
//
// Bytes at rest may rot. A checksum covers every byte that counts, and is verified
// when the log is opened, read or scrubbed. Damage to durable bytes is an error, and
// the files stay as they are. The last batch before a crash is the exception: only
// the caller knows that it was durable, so damage to it looks like a torn write.
//
// # Segments
//
// The log is a sequence of files, 0000000000000001.wal and so on. Batches never
// cross the border of two files. A file is made ahead of time under the name
// 0000000000000002.spare, with all of its space. When its turn comes it gets its
// header, which is synced, then its name, which is synced, and then the file
// before it gets its seal. So a segment that is there has a header, and a sealed
// one has a successor.
//
// The files of up to two removed segments also become spares, because a sync is faster where
// the disk was written before. For the same reason, the write of a batch may include zeros
// for later batches to overwrite. This happens in files not known to have been written: a new
// one, or the last one after a start. The zeros are as long as the segment is by then, from
// 64 KiB to half a MiB. So after its batches a segment holds zeros, or whatever its file held
// before.
//
// All numbers are big endian. Checksums are CRC-32C.
//
//	segment   0          8         12         16         24         32         40
//	          +----------+----------+----------+----------+----------+----------+
//	          | raft.wal | version  | checksum |  number  |   salt   |   size   |
//	          |          | 1, u32   | u32      |  u64     |   u64    | of file  |
//	          +----------+----------+----------+----------+----------+----------+
//	         40         48         56              72          88         92
//	          +----------+----------+---------------+-----------+----------+
//	          | first    | commit   | compacted     | last      | checksum |
//	          | batch u64| index u64| index, term   | index,term| of batch |
//	          +----------+----------+---------------+-----------+  before  |
//	         92         96        97     112                    +----------+
//	          +----------+---------+------+-----------+
//	          | length of| 1: there| zeros| state ... | zeros, to a multiple of 8
//	          | state u32| is one  |      |           |
//	          +----------+---------+------+-----------+
//
// The header has a copy of all that the segments before it say, but for their
// entries, so these files can be removed once their entries are not needed. Its
// checksum is of everything but itself.
//
// Beside the segments there is an empty file, begun. It is made once there is the
// first segment; a directory that has it and no segment has lost its log.
//
// # Batches
//
//	batch     0          4          8         16         24
//	          +----------+----------+----------+----------+
//	          | btch     | checksum | number   | synced   |
//	          |          | u32      | u64      | through  |
//	          +----------+----------+----------+----------+
//	         24         28         32         36         40
//	          +----------+----------+----------+----------+-------------+------------+
//	          | checksum | length of| length of| checksum | records ... | bodies ... | zeros,
//	          | of batch | records  | bodies   | of       |             |            | to a multiple
//	          | before   | u32      | u32      | records  |             |            | of 8
//	          +----------+----------+----------+----------+-------------+------------+
//
// The checksum of a batch is of bytes 8 to 40, seeded with the segment's salt and
// the batch's offset, so that bytes which came from elsewhere, such as a
// caller's, never look like a batch. It covers all the rest: the records by
// their checksum, the bodies by those in the records. Synced through is the
// number of the last batch whose sync had returned when this one was written.
//
//	records   1 state     u32 length, bytes
//	          2 truncate  u64 last            the entries behind are gone
//	          3 run       u64 term, u64 first, u32 count, u32 length, u32 checksum
//	          4 commit    u64 index
//	          5 compact   u64 index, u64 term the entries up to there are gone
//	          6 seal                          the next segment exists
//
// They stand in this order, each at most once but for runs. A seal stands alone,
// at the end of a segment, and has the number of the batch that follows it. A
// batch without records says that the log was closed.
//
// They also take effect in this order, except that compact comes between truncate
// and the runs, and so applies to the old entries. Each record must fit the log at
// that point, or the batch is damaged:
//
//	truncate  is below the last entry, and not below the commit index
//	compact   is above the compacted entry of before. It is an entry of the log, or
//	          above the last one: then all of the log is forgotten, and it starts
//	          anew. The commit index becomes at least as high.
//	run       begins right behind the last entry, or the compacted one if there is
//	          no other, and its term is not lower
//	commit    is not below the one before, and not above the last entry
//
// To restart the log at an index where it has an uncommitted entry of another term,
// the same batch first truncates it to the commit index. No result depends on
// compacted entries, so it does not matter whether their segments still exist.
//
// # Recovery
//
// Opening reads everything, and changes nothing until all of it was checked. A
// batch that is not whole ends the log, if nothing says that it was durable: no
// batch behind it whose synced-through reaches it, no seal, no later segment.
// Otherwise data was lost, and [CorruptError] says where. The same goes for a
// file that is not as long as it was made, and for missing or exchanged files.
//
// Recovery then clears the bytes after the last batch. They may hold the head of a torn
// batch, which a later write must not complete. It rewrites the last batch, which counts
// from here on but is not known to be durable. If the last file has no batch yet,
// recovery seals the previous file again.
package wal
