package state

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// The log has 100 entries of 10 bytes, and each claim asks for those after entry 5.
func TestHowFarClaimsYield(t *testing.T) {
	sizes := part.Sizes{Total: 1000}
	for i := range proto.Index(100) {
		sizes.Marks = append(sizes.Marks, part.Mark{Index: i + 1, Bytes: 10 * uint64(i+1)})
	}
	for name, test := range map[string]struct {
		claim    part.Claim
		pressure part.Pressure
		allows   proto.Index
	}{
		"convenience":                 {part.Claim{Kind: part.Convenience}, part.Pressure{}, 90},
		"precaution":                  {part.Claim{Kind: part.Precaution}, part.Pressure{}, 60},
		"precaution with a bound":     {part.Claim{Kind: part.Precaution, Bytes: 200}, part.Pressure{}, 79},
		"promise with a bound":        {part.Claim{Kind: part.Promise, Bytes: 500}, part.Pressure{}, 49},
		"promise":                     {part.Claim{Kind: part.Promise}, part.Pressure{}, 5},
		"promise, scarce space":       {part.Claim{Kind: part.Promise}, part.Pressure{IsScarce: true}, 60},
		"necessity":                   {part.Claim{Kind: part.Necessity, Bytes: 1000}, part.Pressure{IsScarce: true}, 5},
		"necessity beyond its bound":  {part.Claim{Kind: part.Necessity, Bytes: 500}, part.Pressure{}, 49},
		"necessity, waiting commands": {part.Claim{Kind: part.Necessity, Bytes: 1000}, part.Pressure{EndsNecessities: true}, everything},
	} {
		y := yielding{convenience: 90, precaution: 60, applied: sizes.At(100), sizes: sizes, pressure: test.pressure}
		test.claim.After = 5
		require.Equal(t, test.allows, y.allows(test.claim), name)
		require.EqualValues(t, min(test.allows, 95), y.allows(part.Claim{After: 95}, test.claim), "%s, beside a later claim", name)
	}
}

// The log has 100 entries of 10 bytes from before the start, and 10 more.
func TestPromiseYieldsAsFarAsWithoutARestart(t *testing.T) {
	var o Owner
	var before []part.Mark
	for i := range proto.Index(100) {
		before = append(before, part.Mark{Index: i + 1, Bytes: 10 * uint64(i+1)})
	}
	o.Tune(Settings{SnapshotEntries: 1, SnapshotBytes: 1000})
	o.ResumeSizes(before)
	o.NoteApplied(&EntriesApplied{Index: 110, Bytes: 100}, part.Pressure{})
	for spare, allows := range map[uint64]proto.Index{2000: 50, 600: 50, 300: 79} {
		y := yielding{precaution: o.sizes.Within(o.sizes.At(110), spare), sizes: o.sizes, pressure: part.Pressure{IsScarce: true, Spare: spare}}
		require.Equal(t, allows, y.allows(part.Claim{After: 50, Kind: part.Promise}), "%d bytes to spare", spare)
	}
}
