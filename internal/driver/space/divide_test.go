package space

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func TestDivide(t *testing.T) {
	const m = 1 << 20
	for name, c := range map[string]struct {
		change           func(*facts)
		commands         int64
		isTight, isShort bool
	}{
		"a third of what is left":      {func(*facts) {}, 30 * m, false, false},
		"other replicas take theirs":   {func(f *facts) { f.others = 30 * m }, 20 * m, false, false},
		"what was spent meanwhile":     {func(f *facts) { f.spent = m }, 29 * m, false, false},
		"an older snapshot can go":     {func(f *facts) { f.disk.Older = 9 * m }, 33 * m, false, false},
		"unless it has to stay":        {func(f *facts) { f.disk.Older, f.keepsOlder = 9*m, true }, 30 * m, false, false},
		"half of the room is used":     {func(f *facts) { f.Applied = 31 * m }, 30 * m, true, true},
		"a bound from elsewhere":       {func(f *facts) { f.most = 0 }, 0, false, true},
		"the snapshot does not fit":    {func(f *facts) { f.nextSnapshot = 103 * m }, -m, true, true},
		"a durable state needs none":   {func(f *facts) { f.CompactsBySync, f.Applied = true, m }, 33 * m, false, false},
		"unless one is being received": {func(f *facts) { f.CompactsBySync, f.IsReceiving = true, true }, 30 * m, false, false},
	} {
		f := facts{disk: proto.DiskSpace{Total: 1000 * m, Free: 103 * m, Margin: m, Segment: m, Reserve: 4096}, nextSnapshot: 10 * m, most: math.MaxInt64}
		c.change(&f)
		p := divide(f)
		require.Equal(t, c.commands, p.commands, name)
		require.Equal(t, []bool{c.isTight, c.isShort}, []bool{p.isTight, p.isShort}, name)
	}
}
