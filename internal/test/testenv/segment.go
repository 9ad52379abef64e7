package testenv

import "encoding/binary"

// DurableBytes returns how much of a segment is known to be durable, according to the format in internal/store/wal.
// The last batch of a log does not count: it is being written, or only records that the log was closed.
func DurableBytes(segment []byte) int {
	const header, head, seal = 112, 40, 6
	length := func(at int) int { return int(binary.BigEndian.Uint32(segment[at:])) }
	at, number := (header+length(92)+7)&^7, binary.BigEndian.Uint64(segment[40:])
	durable := at
	for ; at+head < len(segment) && string(segment[at:at+4]) == "btch" && binary.BigEndian.Uint64(segment[at+8:]) == number; number++ {
		end := (at + head + length(at+28) + length(at+32) + 7) &^ 7
		if length(at+28) == 1 && segment[at+head] == seal {
			return end
		}
		durable, at = at, end
	}
	return durable
}
