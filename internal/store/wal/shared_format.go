package wal

import "encoding/binary"

// sharedVersion is the format of a Shared, which must not change. The package comment has diagrams.
const sharedVersion = 2

// The kinds of records of version 2, in their order within a batch. A seal is that of version 1.
const (
	recordRelocation = 7
	recordChange     = 8
	recordOwner      = 9  // u32 length, bytes
	recordFirst      = 10 // u64 number of the oldest segment that is needed
)

// The flags of a relocation or change.
const (
	flagClear = 1 << iota
	flagLabel
	flagState
)

const (
	keyRecordBytes   = 1 + 8 + 1 + 8 + 16 + 16 + 4 // without label, state and runs
	keyRunBytes      = 8 + 8 + 4 + 4 + 4 + 4
	firstRecordBytes = 1 + 8
)

const (
	maxLabelBytes = 1 << 20
	maxOwnerBytes = 4 << 10 // every header repeats it
)

// keyRecord is a relocation or a change. It states the resulting positions of its log, so it needs no
// earlier record.
type keyRecord struct {
	relocates bool
	key       uint64
	clear     bool
	label     []byte // nil: unchanged
	summary          // a nil state is unchanged
	runs      []keyRun
}

// keyRun is a run in a keyRecord.
type keyRun struct {
	runRecord
	total uint32 // of entries in the body; 0: the entries are lost, and there is no body
}

// size returns the length of the encoded record.
func (r *keyRecord) size() int {
	return keyRecordBytes + fieldBytes(r.label) + fieldBytes(r.state) + len(r.runs)*keyRunBytes
}

// fieldBytes returns the encoded length of a label or state.
func fieldBytes(field []byte) int {
	if field == nil {
		return 0
	}
	return 4 + len(field)
}

// appendField encodes a label, state or owner, unless it is nil.
func appendField(b, field []byte) []byte {
	if field == nil {
		return b
	}
	return append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
}

// cutField decodes what appendField wrote. The field is nil if b does not hold one within the bound.
func cutField(b []byte, bound uint32) (field, rest []byte) {
	if len(b) < 4 {
		return nil, nil
	}
	n, b := binary.BigEndian.Uint32(b), b[4:]
	if n > bound || int(n) > len(b) {
		return nil, nil
	}
	return b[:n:n], b[n:]
}

func (r *keyRecord) appendTo(b []byte) []byte {
	kind, flags := byte(recordChange), byte(0)
	if r.relocates {
		kind = recordRelocation
	}
	if r.clear {
		flags |= flagClear
	}
	if r.label != nil {
		flags |= flagLabel
	}
	if r.state != nil {
		flags |= flagState
	}
	put := binary.BigEndian
	b = append(put.AppendUint64(append(b, kind), r.key), flags)
	for _, n := range [...]uint64{r.commit, r.compacted.Index, r.compacted.Term, r.last.Index, r.last.Term} {
		b = put.AppendUint64(b, n)
	}
	b = put.AppendUint32(b, uint32(len(r.runs)))
	b = appendField(appendField(b, r.label), r.state)
	for _, run := range r.runs {
		b = put.AppendUint64(put.AppendUint64(b, run.term), run.first)
		for _, n := range [...]uint32{run.count, run.total, run.length, run.checksum} {
			b = put.AppendUint32(b, n)
		}
	}
	return b
}

func appendOwnerRecord(b, owner []byte) []byte { return appendField(append(b, recordOwner), owner) }

func appendFirstRecord(b []byte, first uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, recordFirst), first)
}

// sharedRecords is the content of a batch of version 2, without the bodies of its runs.
type sharedRecords struct {
	keys    []keyRecord
	runs    []keyRun // of all keys
	runKeys []uint64 // the key of each run
	owner   []byte   // nil: unchanged
	first   uint64   // 0: unchanged
	seal    bool
}

func (r *sharedRecords) isSeal() bool { return r.seal }

func (r *sharedRecords) runCount() int { return len(r.runs) }

func (r *sharedRecords) run(i int) runRecord { return r.runs[i].runRecord }

// decode reuses the slices of r, and aliases b.
func (r *sharedRecords) decode(b []byte) error {
	*r = sharedRecords{keys: r.keys[:0], runs: r.runs[:0], runKeys: r.runKeys[:0]}
	if r.seal = len(b) == 1 && b[0] == recordSeal; r.seal {
		return nil
	}
	for _, kind := range [...]byte{recordRelocation, recordChange} {
		for len(b) > 0 && b[0] == kind {
			var ok bool
			if b, ok = r.decodeKey(b); !ok {
				return errRecords
			}
		}
	}
	if len(b) > 0 && b[0] == recordOwner {
		if r.owner, b = cutField(b[1:], maxOwnerBytes); r.owner == nil {
			return errRecords
		}
	}
	if len(b) == firstRecordBytes && b[0] == recordFirst {
		if r.first = binary.BigEndian.Uint64(b[1:]); r.first != 0 {
			return nil
		}
	}
	if len(b) > 0 {
		return errRecords
	}
	return nil
}

// decodeKey adds the keyRecord at the front of b.
func (r *sharedRecords) decodeKey(b []byte) (rest []byte, ok bool) {
	if len(b) < keyRecordBytes || b[9]&^(flagClear|flagLabel|flagState) != 0 {
		return nil, false
	}
	get := binary.BigEndian
	flags, runs := b[9], get.Uint32(b[50:])
	k := keyRecord{
		relocates: b[0] == recordRelocation, key: get.Uint64(b[1:]), clear: flags&flagClear != 0,
		summary: summary{
			commit:    get.Uint64(b[10:]),
			compacted: Position{get.Uint64(b[18:]), get.Uint64(b[26:])},
			last:      Position{get.Uint64(b[34:]), get.Uint64(b[42:])},
		},
	}
	b = b[keyRecordBytes:]
	if flags&flagLabel != 0 {
		if k.label, b = cutField(b, maxLabelBytes); k.label == nil {
			return nil, false
		}
	}
	if flags&flagState != 0 {
		if k.state, b = cutField(b, maxStateBytes); k.state == nil {
			return nil, false
		}
	}
	if int64(runs)*keyRunBytes > int64(len(b)) {
		return nil, false
	}
	from := len(r.runs)
	for range runs {
		run := runRecord{get.Uint64(b), get.Uint64(b[8:]), get.Uint32(b[16:]), get.Uint32(b[24:]), get.Uint32(b[28:])}
		r.runs, r.runKeys = append(r.runs, keyRun{run, get.Uint32(b[20:])}), append(r.runKeys, k.key)
		b = b[keyRunBytes:]
	}
	k.runs = r.runs[from:]
	r.keys = append(r.keys, k)
	return b, true
}
