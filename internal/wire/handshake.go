package wire

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
)

// preamble opens both directions of a connection. Its first byte is not ASCII, so
// it cannot be confused with a text protocol.
const preamble = "\x8craft\r\n\x00"

// The versions of the protocol that this package supports. Two nodes use the highest common one. Fields
// and kinds may be added without a new version, because unknown ones are skipped or answered with an
// error.
const (
	MinVersion = 1
	MaxVersion = 1
)

// The kinds of frames of the handshake.
const (
	KindHello   = 96
	KindWelcome = 97
	KindRefusal = 98
)

// What a connection is for.
const (
	PurposeControl = 1 // small and urgent requests
	PurposeBulk    = 2 // log entries, snapshots
)

// The limits of the handshake, whose sender is not known yet.
const (
	MaxHandshakeFrame = 4 << 10
	maxName           = 128
	maxReason         = 1 << 10
)

// The minimum number of fields in each message of the handshake. The timeout is optional.
const (
	helloFields   = 7
	welcomeFields = 2
	refusalFields = 2
)

// Errors of reading a handshake, beside ErrMalformed.
var (
	// ErrPeerSpeaksTLS is returned when a TLS record arrives in place of the preamble.
	ErrPeerSpeaksTLS = errors.New("peer speaks TLS, this node does not")
	// ErrPreamble is returned when other bytes arrive in place of the preamble.
	ErrPreamble = errors.New("peer does not speak the raft protocol")
)

// Hello is the first message of the side that dials.
type Hello struct {
	MinVersion, MaxVersion uint64
	Fingerprint            [16]byte // of the cluster; zero if the sender has none yet
	From, To               string
	Incarnation            uint64 // of the sender's storage
	Purpose                uint64
	Timeout                uint64 // the sender's, in microseconds; it expects two frames within it; 0: unknown
}

// Append appends the preamble and the frame.
func (h *Hello) Append(dst []byte) []byte {
	m := AppendArrayLen(nil, helloFields+1)
	m = AppendUint(m, h.MinVersion)
	m = AppendUint(m, h.MaxVersion)
	m = AppendBytes(m, h.Fingerprint[:])
	m = AppendString(m, h.From)
	m = AppendString(m, h.To)
	m = AppendUint(m, h.Incarnation)
	m = AppendUint(m, h.Purpose)
	m = AppendUint(m, h.Timeout)
	return appendHandshake(dst, KindHello, m)
}

// ReadHello reads the preamble and a hello.
func ReadHello(r *bufio.Reader) (*Hello, error) {
	kind, fields, err := readHandshake(r)
	if err != nil {
		return nil, err
	}
	if kind != KindHello {
		return nil, fmt.Errorf("%w: a frame of kind %d in place of a hello", ErrMalformed, kind)
	}
	h := new(Hello)
	n := fields.ArrayLen()
	if fields.Err() == nil && n < helloFields {
		fields.Fail("hello has too few fields")
	}
	h.MinVersion, h.MaxVersion = fields.Uint(), fields.Uint()
	if b := fields.Bytes(); len(b) == len(h.Fingerprint) {
		copy(h.Fingerprint[:], b)
	} else {
		fields.Fail("fingerprint is not of 16 bytes")
	}
	h.From, h.To = fields.String(maxName), fields.String(maxName)
	h.Incarnation, h.Purpose = fields.Uint(), fields.Uint()
	h.Timeout = readTimeout(&fields, n-helloFields)
	return h, fields.Err()
}

// Welcome is the answer to a Hello that is accepted.
type Welcome struct {
	Version     uint64 // that this connection uses
	Incarnation uint64 // of the responder's storage
	Timeout     uint64 // the responder's, as in Hello
}

// Append appends the preamble and the frame.
func (w *Welcome) Append(dst []byte) []byte {
	m := AppendArrayLen(nil, welcomeFields+1)
	m = AppendUint(m, w.Version)
	m = AppendUint(m, w.Incarnation)
	m = AppendUint(m, w.Timeout)
	return appendHandshake(dst, KindWelcome, m)
}

// Refusal is the answer to a Hello that is refused. It implements error.
type Refusal struct {
	Code   uint64 // of the class of the error
	Reason string // for people
}

func (e *Refusal) Error() string { return e.Reason }

// Append appends the preamble and the frame.
func (e *Refusal) Append(dst []byte) []byte {
	m := AppendArrayLen(nil, refusalFields)
	m = AppendUint(m, e.Code)
	m = AppendString(m, Clip(e.Reason, maxReason))
	return appendHandshake(dst, KindRefusal, m)
}

// ReadWelcome reads the preamble and a welcome. A refusal is returned as the
// error *Refusal.
func ReadWelcome(r *bufio.Reader) (*Welcome, error) {
	kind, fields, err := readHandshake(r)
	if err != nil {
		return nil, err
	}
	n := fields.ArrayLen()
	if fields.Err() == nil && n < min(welcomeFields, refusalFields) {
		fields.Fail("answer to a hello has too few fields")
	}
	switch kind {
	case KindWelcome:
		w := &Welcome{Version: fields.Uint(), Incarnation: fields.Uint()}
		w.Timeout = readTimeout(&fields, n-welcomeFields)
		return w, fields.Err()
	case KindRefusal:
		e := &Refusal{Code: fields.Uint(), Reason: fields.String(maxReason)}
		if fields.Err() != nil {
			return nil, fields.Err()
		}
		return nil, e
	default:
		return nil, fmt.Errorf("%w: a frame of kind %d in place of an answer to a hello", ErrMalformed, kind)
	}
}

// readTimeout reads the optional timeout, and skips any fields of a later version after it.
func readTimeout(fields *Reader, left int) (timeout uint64) {
	if left > 0 {
		timeout = fields.Uint()
		left--
	}
	fields.Skip(left)
	return timeout
}

// readHandshake reads the preamble and one small frame. It recognises a wrong
// preamble as early as possible.
func readHandshake(r *bufio.Reader) (kind uint64, fields Reader, err error) {
	for n := 1; n <= len(preamble); n++ {
		got, err := r.Peek(n)
		switch {
		case err == io.EOF && n > 1:
			return 0, fields, io.ErrUnexpectedEOF
		case err != nil:
			return 0, fields, err
		case n == 2 && (got[0] == 0x16 || got[0] == 0x15) && got[1] == 0x03: // a TLS handshake or alert record
			return 0, fields, ErrPeerSpeaksTLS
		case n > 1 && !bytes.HasPrefix([]byte(preamble), got):
			return 0, fields, fmt.Errorf("%w: it starts with % x", ErrPreamble, got)
		}
	}
	if _, err := r.Discard(len(preamble)); err != nil {
		return 0, fields, err
	}
	body, _, err := ReadFrame(r, &Gate{Limit: MaxHandshakeFrame})
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return 0, fields, err
	}
	kind, _, message, err := ParseBody(body)
	return kind, NewReader(message), err
}

// appendHandshake appends the preamble and the frame of a message, which cannot be too large.
func appendHandshake(dst []byte, kind uint64, message []byte) []byte {
	dst = append(dst, preamble...)
	start := len(dst)
	dst = append(BeginFrame(dst, kind, 0), message...)
	if err := EndFrame(dst, start, Part{}); err != nil {
		panic(fmt.Sprintf("wire: frame of a handshake: %v", err))
	}
	return dst
}
