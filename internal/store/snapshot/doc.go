// Package snapshot stores snapshots as files in a directory. A snapshot is the state of a state machine at
// a log entry, so it replaces the entries up to there. It consists of metadata, which is read as a whole,
// and data, which is a stream of any length. Both are opaque bytes. At most the metadata and one chunk of
// a file are in memory.
//
//	store, err := snapshot.Open(vfs.OS(), "node1.raft/snapshots", snapshot.Options{Fingerprint: cluster})
//	err = store.Clean() // once the existing snapshots have proved usable
//	w, err := store.Create(snapshot.ID{Index: 1000, Term: 3}, configuration)
//	_, err = io.Copy(w, state)
//	info, err := w.Commit()
//
// A file is sent to another node unchanged, and becomes the same file there:
//
//	raw, err := store.Raw(id)            // sender: raw.Info(), raw.ReadAt
//	r, err := other.Receive(raw.Info())  // receiver: r.Next, r.Write
//	info, err := r.Commit()
//
// The caller must lock the directory, so that only one store in any process uses it.
//
// # Assumptions about the disk
//
// They are those of package wal. After a successful sync the bytes of a file survive, unless they become
// corrupt at rest. After a failed sync their fate is unknown, even if a later sync succeeds. So nothing is
// written to a file after an error. The file is removed at once, or else by [Store.Clean] in the next
// process.
//
// # Files
//
//	00000000000003e8-0000000000000003.snap                                 index, term
//	00000000000003e8-0000000000000003-5be0cd19137e2179.tmp                 and identity
//	00000000000003e8-0000000000000003-0000000000100000-5be0cd19137e2179.part  index, term, size, identity
//	00000000000003e8-0000000000000003.copy                                 index, term
//
// A .snap is complete. It gets this name once its content is durable, and counts once
// the name is durable too. The store then keeps the newest [Options].Keep snapshots
// that are not known to be damaged, and removes the others. A removal that fails, as it
// does for open files on some systems, is retried after the next snapshot.
//
// A .tmp is a snapshot that this node is writing, or one of unknown size that it is receiving. One that exists when the directory is opened
// is abandoned, and [Store.Clean] removes it. A .part is a snapshot that is being received.
// There is at most one, and its transfer can resume. A .copy is a .snap for a cluster with
// another fingerprint; only the header differs. It lets a directory change its cluster in one
// step. Opening the directory with that fingerprint turns the .copy into the .snap. Otherwise
// [Store.Clean] removes it.
//
// The file "checkpoint" has the format of a snapshot, with metadata and no data. It describes a state that a durable
// state machine keeps itself. A rename replaces it. A .retained has that format too. It is named after the first and the
// last of the entries in its data, which package store encodes.
//
// All numbers are big endian. Each part of the file has a CRC-32C that covers the rest
// of that part. Except in the header, it is seeded with the file's identity and the
// offset of the part. So bytes from elsewhere, such as a client's, never look like a
// part of this file.
//
//	header    0          8         12         16         24         32         40
//	          +----------+----------+----------+----------+----------+----------+
//	          | raft.snp | version  | checksum |  index   |   term   | identity |
//	          |          | 1, u32   | u32      |  u64     |   u64    |   u64    |
//	          +----------+----------+----------+----------+----------+----------+
//	         40                     56         60         64
//	          +---------------------+----------+----------+
//	          | fingerprint         | length of| length of|
//	          | of the cluster      | chunk u32| meta. u32|
//	          +---------------------+----------+----------+
//
//	chunk     0          4          8         12
//	          +----------+----------+----------+-------------+
//	          | meta or  | checksum | length   | content ... |
//	          | data     | u32      | u32      |             |
//	          +----------+----------+----------+-------------+
//
//	trailer   0          4          8         16         24         32
//	          +----------+----------+----------+----------+----------+
//	          | last     | checksum | length of| length of| number of|
//	          |          | u32      | file u64 | data u64 | chunks   |
//	          +----------+----------+----------+----------+----------+
//
// The chunks of the metadata come first. Every chunk has the length in the header, except the last one of
// the metadata and the last one of the data. So the offset of each part follows from the header and the
// length of the file. No other length is trusted, and equal contents with equal headers produce equal
// bytes. A truncated or extended file has no matching trailer.
//
// The identity is a random number. It distinguishes files of the same snapshot that different nodes have
// taken, whose bytes differ.
//
// # Receiving
//
// Bytes arrive in order. Each complete part is read back from the file and checked, and a bad one ends the
// transfer. The file is synced at intervals. After each sync a mark records the progress, in the space of
// the trailer, which arrives last:
//
//	mark      0          4          8         16
//	          +----------+----------+----------+
//	          | sync     | checksum | through  |
//	          |          | u32      | u64      |
//	          +----------+----------+----------+
//
// Two marks are written alternately, so one is intact whatever a crash does to the
// other. A mark is written after the sync has returned, and covers only complete,
// checked parts. After a restart the transfer resumes at a mark. So it never relies on
// bytes that may exist only in the page cache, as after a failed sync. The bytes
// before the mark are read and checked again. If they are damaged, the transfer starts
// over.
//
// Before a received file gets its final name, each part has been read back and checked since the directory
// was opened, and a sync has returned after that. Those reads may have come from the page cache. Verify
// reads from the medium, unless the system has cached the file.
//
// # Opening
//
// Opening reads only headers and trailers. A file that shows damage there is listed with
// its error and left alone: the caller decides whether an older one will do. If a later
// release has written a file, opening fails and changes nothing.
package snapshot
