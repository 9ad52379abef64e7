// Package wire defines the bytes on a network connection: frames, the handshake that opens a connection,
// and bounded MessagePack primitives. It does not know what a message means.
//
// # A connection
//
// The side that dials sends the preamble and a hello; the side that accepts
// answers with the preamble and a welcome, or a refusal, after which it closes.
// Then frames go both ways.
//
//	0                                                             8
//	+------+------+------+------+------+------+------+------+
//	| 0x8c | 'r'  | 'a'  | 'f'  | 't'  | '\r' | '\n' | 0x00 |   preamble
//	+------+------+------+------+------+------+------+------+
//
// # A frame
//
//	0               4               8                              4+length
//	+---------------+---------------+----------------- - - - -------------+
//	| length        | CRC-32C       | body                                |
//	| uint32 big    | uint32 big    | one MessagePack array               |
//	| endian        | endian        | [kind, request id, message, ...]    |
//	+---------------+---------------+----------------- - - - -------------+
//	                |<-------------------- length ----------------------->|
//	                                |<---------- checksummed ------------>|
//
// The length counts the checksum and the body. It is at least [MinFrame] and at most [MaxFrame]. The
// message is an array too, whose fields depend on the kind. A reader skips unknown trailing elements in
// both arrays, so that a later version may add some.
//
// Kinds and ids are unsigned integers. Kinds from [KindHello] to [KindRefusal]
// belong to the handshake, all others to the transport:
//
//	hello    [96, 0, [lowest version, highest version, fingerprint (16 bytes), from, to, incarnation, purpose, timeout]]
//	welcome  [97, 0, [version, incarnation, timeout]]
//	refusal  [98, 0, [code, reason]]
//
// The timeout is that of the sender, in microseconds. Each side sends something at least every half of the
// shorter timeout, so that neither considers the other dead. If the timeout is missing or 0, the other
// side uses its own.
//
// None of these constants may change, because nodes of different releases talk to each other. The files in
// testdata hold the bytes.
package wire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/wire/crc32c"
)

// The limits of a frame's length field.
const (
	MaxFrame = 64 << 20
	MinFrame = checksumBytes + 4 // an array of three needs four bytes
)

const (
	headerBytes   = 8
	checksumBytes = 4

	// A frame is allocated in one piece up to eagerBytes; a longer one grows
	// as its bytes arrive, so that a length field alone costs a bounded amount.
	eagerBytes = 4 << 20
)

// ErrFrameTooLarge is returned by EndFrame for a body that no frame can hold.
var ErrFrameTooLarge = errors.New("frame exceeds 64 MiB")

// BeginFrame appends the header of a frame, up to and including the id. The
// caller appends the message and calls EndFrame.
func BeginFrame(dst []byte, kind, id uint64) []byte {
	dst = append(dst, 0, 0, 0, 0, 0, 0, 0, 0)
	dst = AppendArrayLen(dst, 3)
	dst = AppendUint(dst, kind)
	return AppendUint(dst, id)
}

// Part is a range of a frame whose checksum is known. The zero value means none.
type Part struct {
	At, Size int // its offset in the buffer, and its length
	Sum      uint32
	Apart    bool // it is not in the buffer, and is written after the first At bytes of it
}

// EndFrame completes the frame that starts at dst[start:] and reaches to the
// end of dst. It does not read the known part.
func EndFrame(dst []byte, start int, known Part) error {
	frame := dst[start:]
	length := len(frame) - headerBytes + checksumBytes
	if known.Apart {
		length += known.Size
	}
	if length > MaxFrame {
		return ErrFrameTooLarge
	}
	binary.BigEndian.PutUint32(frame, uint32(length))
	sum, rest := uint32(0), frame[headerBytes:]
	if known.Size > 0 {
		sum = crc32c.Join(crc32c.Checksum(dst[start+headerBytes:known.At]), known.Sum, known.Size)
		rest = dst[known.At:]
		if !known.Apart {
			rest = rest[known.Size:]
		}
	}
	binary.BigEndian.PutUint32(frame[4:], crc32c.Extend(sum, rest))
	return nil
}

// Gate holds the limits and hooks that apply to reading frames. Its functions may be nil.
type Gate struct {
	Limit   int                   // the longest length accepted; 0 means MaxFrame
	Reserve func(bytes int) error // called before the memory for a body is allocated; may wait
	Release func(bytes int)       // cancels a reservation if the rest of the frame does not come
	Scratch []byte                // takes the bodies that fit into its capacity, each until the next frame is read
}

// ReadFrame reads one frame, and returns its body and the checksum of the body. The caller owns the body,
// unless it is in Gate.Scratch, and its reservation. If the stream ends between two frames, ReadFrame returns io.EOF. Errors about
// invalid bytes match ErrMalformed.
func ReadFrame(r *bufio.Reader, gate *Gate) (body []byte, sum uint32, err error) {
	header, err := r.Peek(headerBytes)
	switch {
	case err == io.EOF && len(header) > 0:
		return nil, 0, io.ErrUnexpectedEOF
	case err != nil:
		return nil, 0, err
	}
	length, limit := int64(binary.BigEndian.Uint32(header)), int64(MaxFrame)
	claimed := binary.BigEndian.Uint32(header[4:])
	r.Discard(headerBytes)
	if gate.Limit > 0 {
		limit = int64(gate.Limit)
	}
	if length < MinFrame || length > limit {
		return nil, 0, fmt.Errorf("%w: a frame of %d bytes, at most %d are accepted", ErrMalformed, length, limit)
	}
	size := int(length) - checksumBytes
	if gate.Reserve != nil {
		if err := gate.Reserve(size); err != nil {
			return nil, 0, err
		}
	}
	body, err = readBody(r, size, gate)
	sum = crc32c.Checksum(body)
	if err == nil && sum != claimed {
		err = fmt.Errorf("%w: checksum of a frame of %d bytes does not match", ErrMalformed, length)
	}
	if err != nil {
		if gate.Release != nil {
			gate.Release(size)
		}
		return nil, 0, err
	}
	return body, sum, nil
}

func readBody(r *bufio.Reader, size int, gate *Gate) ([]byte, error) {
	var body []byte
	if size <= cap(gate.Scratch) {
		body = gate.Scratch[:0:size]
	} else {
		body = make([]byte, 0, min(size, eagerBytes))
	}
	for len(body) < size {
		if len(body) == cap(body) {
			body = append(make([]byte, 0, min(size, 2*cap(body))), body...)
		}
		piece := body[len(body):cap(body)]
		if _, err := io.ReadFull(r, piece); err == io.EOF {
			return nil, io.ErrUnexpectedEOF
		} else if err != nil {
			return nil, err
		}
		body = body[:len(body)+len(piece)]
	}
	return body, nil
}

// ParseBody splits the body of a frame. The message aliases it.
func ParseBody(body []byte) (kind, id uint64, message []byte, err error) {
	r := NewReader(body)
	fields := r.ArrayLen()
	if r.Err() == nil && fields < 3 {
		r.Fail("body of a frame has too few elements")
	}
	kind, id = r.Uint(), r.Uint()
	message = r.Rest()
	if fields > 3 {
		r.Skip(1)
		message = message[:len(message)-len(r.Rest())]
		r.Skip(fields - 3)
		if r.Err() == nil && len(r.Rest()) > 0 {
			r.Fail("bytes behind the body of a frame")
		}
	}
	if r.Err() == nil && len(message) == 0 {
		r.Fail("body of a frame ends before its message")
	}
	if r.Err() != nil {
		return 0, 0, nil, r.Err()
	}
	return kind, id, message, nil
}
