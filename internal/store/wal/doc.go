// Package wal is a write-ahead log on disk. Callers append entries, replace the end
// of the log, and compact its beginning. They may also discard the whole log and
// restart it at a later index. Entries are opaque bytes in runs of one term. The log
// also keeps a commit index, and a state of the caller that is replaced as a whole.
// Each [Log.Append] is atomic, and costs one write and one sync. A [Shared] holds many
// such logs in one sequence of files, and changes any number of them with one sync.
//
//	log, contents, err := wal.Open(vfs.OS(), "node1.raft", wal.Options{})
//	err = log.Append(wal.Batch{State: vote, Runs: []wal.Run{{Term: 2, First: 7, Count: 1, Body: entry}}})
//	runs, err := log.Read(5, 7, 1<<20)
//	err = log.Close()
//
// # Assumptions about the disk
//
// Once the sync of a file has succeeded, everything written before it survives a crash. The sync of a
// directory does the same for the names in it. A crash may keep any sectors of an unsynced write, in any
// order, whole or torn. Such a write does not damage neighbouring bytes. After a failed sync the fate of
// the unsynced bytes is unknown, even if a later sync succeeds. So the log writes nothing after a failed
// sync. A write may find no space although that is allocated: refused_write.go says what the log does then.
//
// Another program may delete, move or replace an open file. So after its sync an Append
// checks that the name of the segment still leads to the file that it wrote.
//
// Bytes at rest may become corrupt. A checksum covers every meaningful byte, and is verified when the log
// is opened, read or scrubbed. Damage to durable bytes is an error, and the files stay as they are. The
// last batch before a crash is the exception. Only the caller knows that it was durable, so damage to it
// looks like a torn write.
//
// # Segments
//
// The log is a sequence of files, 0000000000000001.wal and so on. A batch never spans two files. A file is
// created ahead of time, at its full size, under a name such as 0000000000000002.spare. It becomes a
// segment in three steps: its header is written and synced, it is renamed and the directory is synced, and
// the previous segment is sealed. So every segment has a header, and every sealed segment has a successor.
//
// Once a read or a scrub has found the active segment of a [Log] damaged, the next Append begins another one. So
// compaction can remove the damage. Such a file is not recycled.
//
// The files of up to two removed segments are recycled as spares, because a sync is faster on space that
// was written before. For the same reason, the write of a batch may include zeros for later batches to
// overwrite. This happens in files not known to have been written: a new one, or the last one after a
// start. The zeros are as long as the segment is by then, from 64 KiB to half a MiB. So after its batches
// a segment holds zeros, or the old contents of its file.
//
// With Options.KeepsReserve, files are smaller on a small or nearly full volume, and a batch enters the last
// part of a segment only if no further file can be created. free_space.go has the sizes.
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
//	          | length of| 1 if has| zeros| state ... | zeros, to a multiple of 8
//	          | state u32| a state |      |           |
//	          +----------+---------+------+-----------+
//
// The header repeats everything that earlier segments record, except their entries. So those files can be
// removed once their entries are compacted. The checksum covers all other bytes of the header.
//
// An empty marker file named begun is created after the first segment. A directory with the marker and no
// segment has lost its log. A log that has moved elsewhere ends with a notice, which moved.go describes.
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
// The checksum of a batch covers bytes 8 to 40. It is seeded with the segment's salt and the batch's
// offset, so bytes from elsewhere, such as a caller's, never look like a batch. It covers the rest
// indirectly: the records through their checksum, and the bodies through the checksums in the records.
// "Synced through" is the number of the last batch whose sync had returned when this one was written.
//
//	records   1 state     u32 length, bytes
//	          2 truncate  u64 last            removes the entries after last
//	          3 run       u64 term, u64 first, u32 count, u32 length, u32 checksum
//	          4 commit    u64 index
//	          5 compact   u64 index, u64 term removes the entries up to index
//	          6 seal                          the next segment exists
//
// Records appear in this order. Only runs may appear more than once. A seal is alone in its batch, at the
// end of a segment, and has the number of the batch that follows it. A batch without records shows that
// the log was closed.
//
// They also take effect in this order, except that compact comes between truncate
// and the runs, and so applies to the old entries. Each record must fit the log at
// that point, or the batch is damaged:
//
//	truncate  is below the last entry, and not below the commit index
//	compact   is above the previous compacted entry. It is an entry of the log, or
//	          above the last one: then the whole log is discarded and restarts
//	          there. The commit index becomes at least as high.
//	run       begins right after the last entry, or the compacted one if there is
//	          no other, and its term is not lower
//	commit    is not below the previous commit index, and not above the last entry
//
// To restart the log at an index where it has an uncommitted entry of another term,
// the same batch first truncates it to the commit index. No result depends on
// compacted entries, so it does not matter whether their segments still exist.
//
// # Recovery
//
// Open reads and checks everything before it changes anything. An incomplete batch ends the log, unless
// there is evidence that it was durable: a later batch whose synced-through reaches it, a seal, or a later
// segment. In that case data was lost, and a [CorruptError] says where. Missing or swapped files, and a
// file whose size differs from that in its header, cause the same error.
//
// Recovery then clears the bytes after the last batch. They may hold the head of a torn
// batch, which a later write must not complete. It rewrites the last batch, which counts
// from here on but is not known to be durable. If the last file has no batch yet,
// recovery seals the previous file again.
//
// # The shared log
//
// A [Shared] has the same files, batches and seals. Its headers have version 2, so a release that knows only
// version 1 refuses them as newer. Bytes 48 to 56 hold the number of the first segment that is needed, bytes
// 56 to 88 are zero, and the state is the owner. A header repeats nothing about keys.
//
//	records   7 relocation  see below           says where kept data of a key is from here on
//	          8 change      see below           is one Change
//	          9 owner       u32 length, bytes   empty: there is none
//	         10 first       u64 number          no earlier segment is needed
//
//	7 and 8   u64 key
//	          u8 flags                          1 clear, 2 has a label, 4 has a state
//	          u64 commit index
//	          u64 index, u64 term               of the compacted entry
//	          u64 index, u64 term               of the last entry
//	          u32 number of runs
//	          u32 length, bytes                 of the label, if it has one
//	          u32 length, bytes                 of the state, if it has one
//	          for each run: u64 term, u64 first, u32 count, u32 total, u32 length, u32 checksum
//
// Records appear and take effect in this order, and only 7 and 8 may repeat. The bodies follow in the order
// of the runs. A body holds total entries, of which the first count are valid.
//
// Both kinds state the positions that the log of the key has afterwards, so each can be applied without
// earlier records. A change discards the entries from its first run on, or else those after its last entry.
// It also discards the compacted ones, and then adds its runs. A relocation changes no position. Each of its
// runs replaces the whole runs that hold the same entries. A run with a total of 0 has no body, and says
// that its entries are lost.
//
// Recovery replays the segments that exist. The log of a key may have holes meanwhile, which later
// relocations fill. At the end each log must be complete, and the first segment must exist.
//
// # Cleaning
//
// Only the oldest segment is ever removed, so a record never outlives one that overrides it. Cleaning first
// relocates what that segment keeps: entries, and the latest label, state and positions of keys. It builds
// these records from the index, in the batch that carries them. Neighbouring runs of one term are merged
// into bodies of up to 64 KiB. The batch with the last relocation names the new first segment, and the file
// is removed after its sync. So an idle key pins no file.
//
// The live bytes are the bodies, labels and states, plus [RunOverhead] for each run and key. Cleaning starts
// when the segments exceed twice the live bytes plus four segments, when the volume is short of space, or
// when the oldest segment keeps at most 1/64 of its size. In each case half a segment must be dead.
// A segment that keeps nothing is removed at once.
//
// Each Append relocates up to twice the size of its changes, plus 64 KiB. So under a writer that never pauses,
// and whose batches are much smaller than a segment, all files stay below three times the live bytes plus eight
// segments. When the live bytes shrink, the files follow as cleaning proceeds.
//
// The index takes 32 bytes for a run, which is at most an eighth of its live bytes. Its lists have up to a
// quarter more slots while they grow, and up to twice as many after a compaction. A key takes about 300
// bytes, up to 16 free slots, and its label and state.
//
// With Options.KeepsReserve, entries are refused while less than three and a half segments of the volume would
// stay available, or more if bodies are large. A segment is at most a 32nd of a volume, unless that is tiny.
// What MeasureSpace has reported as secured is accepted all the same. shared_free_space.go has the rules.
//
// # Damage in the shared log
//
// Damage to a header, a head or records may hide a vote of any key, so OpenShared refuses the whole log. A log that
// is open has all records in its index. Once a scrub has found such damage, cleaning relocates and removes all segments
// up to the damaged one. [OpenRemains] begins a new log with the labels and states that can still be read.
//
// A damaged body in a batch that is known to have been durable harms only its key, and only while the key
// keeps those entries. Cleaning records such entries as lost. If the last complete batch has a damaged body,
// recovery adds an empty batch, so that the evidence outlasts the repair.
//
// # Erasure
//
// Discarded entries stay in the files until Erase is called. It turns each body that is no longer needed into zeros, and four bytes
// that restore its checksum. In a run that keeps some entries the caller blanks the compacted ones, and the checksum is
// restored likewise. So no head or record changes, and the format is the same. An empty batch comes first, because the
// batches before it must not pass for torn any more.
//
// A [Log] takes a torn body for damage, so it copies the segment and renames the copy over it. A [Shared] overwrites dead bodies
// in place, after it has relocated a run that keeps some entries. Both indexes list the dead bodies, at 12 bytes each,
// so an erasure reads no others. At last it clears the spares, and what follows the batches in a file that was recycled or recovered.
package wal
