package store

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Disks, backups and other hosts have these bytes. A change needs a new version, and code that reads the old one.

func fromHex(t *testing.T, text string) []byte {
	data, err := hex.DecodeString(strings.Join(strings.Fields(text), ""))
	require.NoError(t, err)
	return data
}

func TestNumbersOfTheFormat(t *testing.T) {
	require.Equal(t, []Op{1, 2, 3, 4, 5, 6}, []Op{OpExecute, OpDelivered, OpClose, OpLoad, opBareSeal, OpSeal})
	require.Equal(t, []Flags{1, 2, 4, 8}, []Flags{IsDrawn, IsRedrawn, MayEmit, LacksSpace})
	for i, code := range []Code{Done, Refused, TooLarge, Reused, Forgotten, TooEarly, Overloaded, NoSpace, Closed, NotLeader, Unavailable, Uncertain} {
		require.EqualValues(t, i+1, code)
	}
	require.Equal(t, "{24h0m0s 10m0s 67108864 67108864} 64 4096 524288", fmt.Sprint(DefaultLimits, recordOverhead, maxExpired, int64(historyGap)))
	require.Equal(t, []int{64 << 10, 16 << 20, 4 << 20, 64 << 20, 4 << 20, 4 << 10},
		[]int{MaxKeyBytes, maxValueBytes, maxEventBytes, maxWriteBytes, maxReplyBytes, maxErrorBytes})
}

func TestFormatOfACommand(t *testing.T) {
	c := Command{Op: OpExecute, Flags: MayEmit, Time: 2, ID: ID{3, 4}, Number: 5, Shard: 6, Table: "t", Data: []byte("data")}
	want := fromHex(t, "01 04 0000000000000002 0000000000000003 0000000000000004 0000000000000005 00000006 0174 64617461")
	require.Equal(t, want, c.AppendTo(nil))
	require.Len(t, want, c.Size())
	decoded, err := DecodeCommand(want)
	require.NoError(t, err)
	require.Equal(t, c, decoded)
	for length := range len(want) - len(c.Data) {
		_, err := DecodeCommand(want[:length])
		require.ErrorIs(t, err, raft.ErrInvalidMessage)
	}
	_, err = newStore(t).shard(1).try(Command{Op: OpSeal + 1})
	require.ErrorIs(t, err, raft.ErrUnsupported, "a replica must not skip a command of a later release")
}

func TestFormatOfAReply(t *testing.T) {
	r := Reply{Code: Refused, Number: 300, Text: "no", Matches: []string{"a", "b"}, Data: []byte("data")}
	want := fromHex(t, "02 ac02 026e6f 02 0161 0162 64617461")
	require.Equal(t, want, r.AppendTo(nil))
	decoded, err := DecodeReply(want)
	require.NoError(t, err)
	require.Equal(t, r, decoded)
	for length := range len(want) - len(r.Data) {
		_, err := DecodeReply(want[:length])
		require.ErrorIs(t, err, raft.ErrInvalidMessage)
	}
}

func TestFormatOfAHeader(t *testing.T) {
	h := Header{Table: "t", Counts: Counts{
		Applied: 1, Checksum: 2, Shard: 3, IsInUse: true, LastEvent: 4, Delivered: 5, Events: 6, EventBytes: 7,
		Chosen: replies{Dropped: ID{8, 9}, Oldest: ID{10, 11}, Newest: ID{12, 13}, Bytes: 14},
		Drawn:  replies{Dropped: ID{15, 16}, Oldest: ID{17, 18}, Newest: ID{19, 20}, Bytes: 21},
		Load:   ID{22, 23}, Chunks: 24,
	}}
	text := "01 0000000000000001 0000000000000002 00000003 01 00"
	for n := 4; n <= 24; n++ {
		text += fmt.Sprintf("%016x", n)
	}
	want := fromHex(t, text+"74")
	require.Equal(t, want, h.encode())
	require.Equal(t, fromHex(t, "c001"+text+"74 0102"), h.Seal([]byte{1, 2}))
	decoded, err := decodeHeader(want)
	require.NoError(t, err)
	require.Equal(t, h, decoded)
}

func TestFormatOfKeysAndSnapshots(t *testing.T) {
	m, drawn := newStore(t).shard(0x0102), request(2, "fail")
	drawn.Flags, drawn.Number = IsDrawn, 7
	m.apply(request(1, "set:a:b delete:c emit:e get:a"))
	m.apply(drawn)
	require.Equal(t, "500c36e7ee360682", fmt.Sprintf("%016x", m.Header().Checksum))

	var keys []string
	require.NoError(t, scan(m.db, nil, []byte{0xff}, func(key, _ []byte) error {
		keys = append(keys, fmt.Sprintf("%x %c %x", key[:8], key[8], key[9:]))
		return nil
	}))
	require.Equal(t, []string{
		"0000000000000102 d 01a3185c500000000000000000000002",
		"0000000000000102 e 0006651728988001",
		"0000000000000102 h ",
		"0000000000000102 k 61",
		"0000000000000102 r 01a3185c500000000000000000000001",
	}, keys)
	require.Equal(t, fromHex(t, "0000000000000000 78 0000000000000102"), markKey(0x0102))

	failed := "15" + hex.EncodeToString([]byte("the script has failed"))
	require.Equal(t, fromHex(t, "c001"+hex.EncodeToString(m.Header().encode())+`
		11 64 01a3185c500000000000000000000002  37 0000000000000007 02 02`+failed+"01"+failed+`
		09 65 0006651728988001                  01 65
		02 6b 61                                01 62
		11 72 01a3185c500000000000000000000001  10 0000000000000000 01 01 00 00 613d6220
		00`), m.snapshot())
}
