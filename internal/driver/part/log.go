package part

import (
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// What parts say to each other about the log and the disk, by way of the driver.

// Claim asks the log to keep the entries after an index. Package state weighs all claims.
type Claim struct {
	After proto.Index
	Kind  ClaimKind
	Bytes uint64 // that it may keep of the applied entries; 0 lets its kind decide, which for a Necessity is none
}

// ClaimKind says how much a claim may keep, and when it yields.
type ClaimKind uint8

const (
	Convenience ClaimKind = iota // keeps little, and nothing once space is short
	Precaution                   // keeps a few snapshots' worth, less when space is short, and nothing once commands have waited
	Promise                      // has no bound until space gets scarce, and is a Precaution from then on
	Necessity                    // has its own bound, and ends only once commands have waited for the very space that it takes
)

// Pressure is how short a node is of disk space, on its volume or in the log of its host.
type Pressure struct {
	IsChanging bool // space is about to be freed or measured
	IsTight    bool // the next snapshot needs the space of what is only kept as a precaution
	IsShort    bool // the log has used half of its space, so that snapshot is due
	IsLong     bool // the log is among the longest of a host that is short
	IsScarce   bool // commands will soon lack space
	IsFull     bool // they do
	HasWaited  bool // and have for a while

	EndsNecessities bool // they wait for the space that those claims take
	ExceedsShare    bool // the log has used up its part of the host's
	SnapshotLacked  bool // the last one has found no space, and there is none since

	Spare  uint64 // bounds the entries that stay as a precaution
	Margin int64  // of the volume, which nothing counts on
}

// Stored is what the state has on the disk, and can do to free some.
type Stored struct {
	SnapshotBytes   uint64 // of the newest
	CheckpointBytes int64
	SinceSnapshot   int64 // bytes of the entries that were applied after the last compaction

	IsWriting    bool // a snapshot
	CouldCompact bool // the log can get shorter without further commands
	MustGrow     bool // it must first reach some later entry: the end of a restore, or what a repaired state machine has kept
}

// WitnessLimit is what a leader may append until its witness is full.
type WitnessLimit struct {
	ForNext, ForAny int64 // bytes, given the size of the next batch, and whatever that is
	OnlyLags        bool  // it has room for all that it lacks, and for that batch
	KnowsRoom       bool  // otherwise its next report may admit more
}

// DescribeFullWitness says why that limit refuses commands.
func (t *Turn) DescribeFullWitness() string {
	return fmt.Sprintf("the witness %s is full of entries that a data voter lacks: bring that one back, or make it a learner", t.Witness)
}

// Mark says how many bytes had been applied when the applied index was Index.
type Mark struct {
	Index proto.Index
	Bytes uint64
}

// Sizes tells about how large applied entries are.
type Sizes struct {
	Total uint64 // of those that were applied since the start
	Marks []Mark // samples, oldest first, up to SnapshotBytes/32 apart
}

// At returns about how many bytes had been applied at an index.
func (s Sizes) At(index proto.Index) Mark {
	at := Mark{index, s.Total}
	for _, m := range slices.Backward(s.Marks) {
		if m.Index < index {
			break
		}
		at.Bytes = m.Bytes
	}
	return at
}

// Within returns an index such that the entries after it, up to a mark, have at most the given number
// of bytes, and those of one more sample. It returns 0 if the whole log has no more than that.
func (s Sizes) Within(at Mark, bytes uint64) proto.Index {
	for _, m := range slices.Backward(s.Marks) {
		if m.Index <= at.Index && at.Bytes-m.Bytes > bytes {
			return m.Index
		}
	}
	return 0
}

// PinFactor is how many times the size of a snapshot a host leaves out of LogBytes. Entries go on coming during its restore, or while a
// hold that has failed is compacted.
const PinFactor = 2
