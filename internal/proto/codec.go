package raft

import (
	"encoding"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/wire"
)

// Every message is one MessagePack array of its fields in the order of their
// declaration; those of a Header come first, as fields of the same array. The
// fields method of a message lists that array, for both encoding and decoding.
//
//	unsigned integers   in their shortest form
//	strings             str
//	[]byte, Fingerprint bin; nil and empty are the same, and read as nil
//	Entries             bin, whose content is that of Entries.AppendBinary
//
// A later version may add fields at the end. A reader skips those that it does not know.
// Fields after a call of optionalFields are zero in a message that lacks them. A message
// that lacks any other field is refused.

// codec passes over the fields of one message and either appends or reads
// them. The first error sticks.
type codec struct {
	message string // its name, for errors
	count   int    // fields passed so far
	err     error

	// Encoding: dst[start] is a placeholder for the array's header, which finishEncoding writes.
	dst   []byte
	start int

	// Decoding: left is the number of elements not read yet.
	reading  bool
	r        wire.Reader
	left     int
	optional bool // the fields from here on may be missing

	entriesEnd int  // encoding: the offset in dst after the entries; decoding: how many bytes follow them
	leaveOut   bool // encoding: omit the bodies of the entries, which must be one group
}

// newEncoder returns a codec that appends a message to dst.
func newEncoder(dst []byte, message string) codec {
	return codec{message: message, start: len(dst), dst: wire.AppendArrayLen(dst, 0)}
}

// newDecoder returns a codec that reads a message from data.
func newDecoder(data []byte, message string) codec {
	c := codec{message: message, reading: true, r: wire.NewReader(data)}
	c.left = c.r.ArrayLen()
	return c
}

// finishEncoding returns the encoded message. After an error dst is unchanged.
func (c *codec) finishEncoding() ([]byte, error) {
	if c.err != nil {
		return c.dst[:c.start], c.invalid()
	}
	var room [3]byte
	header := wire.AppendArrayLen(room[:0], c.count)
	c.entriesEnd += len(header) - 1
	return slices.Replace(c.dst, c.start, c.start+1, header...), nil
}

// finishDecoding skips fields that a later version added, and refuses any bytes after them.
func (c *codec) finishDecoding() error {
	c.r.Skip(c.left)
	c.fail(c.r.Err())
	if c.err == nil && len(c.r.Rest()) > 0 {
		c.fail(errors.New("bytes behind the message"))
	}
	if c.err != nil {
		return c.invalid()
	}
	return nil
}

// fail records err, unless an earlier error is recorded.
func (c *codec) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// invalid wraps the recorded error in ErrInvalidMessage.
func (c *codec) invalid() error {
	return fmt.Errorf("%w: %s: field %d: %w", ErrInvalidMessage, c.message, c.count, c.err)
}

// optionalFields begins the fields that a peer of version 0.4.0, or a stored record, may lack.
func (c *codec) optionalFields() { c.optional = true }

// next begins a field. It returns false after an error, or if the field is missing.
func (c *codec) next() bool {
	c.fail(c.r.Err())
	if c.err != nil {
		return false
	}
	if c.reading && c.optional && c.left == 0 {
		return false
	}
	c.count++
	switch {
	case !c.reading:
	case c.left == 0:
		c.fail(errors.New("missing"))
		return false
	default:
		c.left--
	}
	return true
}

func (c *codec) header(h *Header) {
	c.fingerprint(&h.Fingerprint)
	number(c, &h.Group)
	c.member(&h.From)
	c.member(&h.To)
	number(c, &h.Incarnation)
}

// headerTail handles the fields of a header that come amid the request's own.
func (c *codec) headerTail(h *Header) {
	number(c, &h.Disk)
	number(c, &h.Founding)
}

func (c *codec) fingerprint(f *[16]byte) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendBytes(c.dst, f[:])
		return
	}
	if b := c.r.Bytes(); len(b) == len(f) {
		*f = [16]byte(b)
	} else {
		c.r.Fail("not a fingerprint")
	}
}

// fingerprints handles a list of fingerprints as one byte string.
func (c *codec) fingerprints(all *[][16]byte) {
	if !c.next() {
		return
	}
	if !c.reading {
		var b []byte
		for _, f := range *all {
			b = append(b, f[:]...)
		}
		c.dst = wire.AppendBytes(c.dst, b)
		return
	}
	b := c.r.Bytes()
	for *all = nil; len(b) >= 16; b = b[16:] {
		*all = append(*all, [16]byte(b))
	}
	if len(b) > 0 {
		c.r.Fail("not a list of fingerprints")
	}
}

func number[T ~uint8 | ~uint16 | ~uint64](c *codec, n *T) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendUint(c.dst, uint64(*n))
		return
	}
	v := c.r.Uint()
	if *n = T(v); uint64(*n) != v {
		c.r.Fail("number out of range")
	}
}

func (c *codec) flag(f *bool) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendBool(c.dst, *f)
		return
	}
	*f = c.r.Bool()
}

// member handles the ID of a node. Unlike node, it refuses an empty ID.
func (c *codec) member(id *NodeID) {
	c.node(id)
	if *id == "" {
		c.fail(errors.New("no node id"))
	}
}

func (c *codec) node(id *NodeID) {
	c.text((*string)(id), MaxIDBytes)
	if *id != "" && !IsValidID(*id) {
		c.fail(errors.New("not a node id"))
	}
}

func (c *codec) address(a *string) { c.text(a, MaxAddressBytes) }

func (c *codec) text(s *string, limit int) {
	if !c.next() {
		return
	}
	if c.reading {
		if text := c.r.Text(limit); string(text) != *s { // a message that is reused mostly has the same
			*s = string(text)
		}
		c.fail(c.r.Err())
		return
	}
	if len(*s) > limit {
		c.fail(errors.New("string too long"))
		return
	}
	c.dst = wire.AppendString(c.dst, *s)
}

// texts handles an array of strings.
func (c *codec) texts(all *[]string, most, limit int) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendArrayLen(c.dst, len(*all))
		for _, text := range *all {
			c.dst = wire.AppendString(c.dst, text)
		}
		return
	}
	n := c.r.ArrayLen()
	if n > most {
		c.r.Fail("too many strings")
	}
	for *all = nil; n > 0 && c.r.Err() == nil; n-- {
		*all = append(*all, c.r.String(limit))
	}
}

func (c *codec) bytes(b *[]byte) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = slices.Grow(c.dst, wire.BytesSize(len(*b)))
		c.dst = wire.AppendBytes(c.dst, *b)
		return
	}
	// An empty slice would only keep the memory of the whole message alive.
	if *b = c.r.Bytes(); len(*b) == 0 {
		*b = nil
	}
}

// entries handles the entries that follow the entry at prev.
func (c *codec) entries(prev Index, e *Entries) {
	if !c.next() {
		return
	}
	if prev == math.MaxUint64 {
		c.fail(errors.New("no index follows the previous one"))
		return
	}
	if c.reading {
		raw := c.r.Bytes()
		c.entriesEnd = len(c.r.Rest())
		if c.r.Err() == nil {
			var err error
			*e, err = parseEntries(e.runs[:0], prev+1, raw)
			c.fail(err)
		}
		return
	}
	if len(e.runs) > 0 && (e.First() != prev+1 || e.runs[0].Term == 0) {
		c.fail(fmt.Errorf("entries from index %d on, of term %d, after index %d", e.First(), e.runs[0].Term, prev))
		return
	}
	size := EncodedSize(*e)
	if c.leaveOut {
		c.dst = e.appendHead(wire.AppendBytesLen(c.dst, size), 0)
	} else {
		c.dst = slices.Grow(c.dst, wire.BytesSize(size))
		c.dst, _ = e.AppendBinary(wire.AppendBytesLen(c.dst, size))
	}
	c.entriesEnd = len(c.dst)
}

// MaxContacts bounds the members that a message lists.
const MaxContacts = 1024

// configurations handles an array of [index, data] pairs.
func (c *codec) configurations(entries *[]ConfigurationEntry) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendArrayLen(c.dst, len(*entries))
		for _, entry := range *entries {
			c.dst = wire.AppendArrayLen(c.dst, 2)
			c.dst = wire.AppendUint(c.dst, uint64(entry.Index))
			c.dst = wire.AppendBytes(c.dst, entry.Data)
		}
		return
	}
	*entries = nil
	for range c.r.ArrayLen() {
		fields := c.r.ArrayLen()
		entry := ConfigurationEntry{Index(c.r.Uint()), c.r.Bytes()}
		c.r.Skip(fields - 2)
		if fields < 2 {
			c.r.Fail("not a configuration entry")
		}
		if c.r.Err() != nil {
			return
		}
		*entries = append(*entries, entry)
	}
}

// contacts handles an array of [id, incarnation] pairs.
func (c *codec) contacts(contacts *[]Contact) {
	if !c.next() {
		return
	}
	if !c.reading {
		c.dst = wire.AppendArrayLen(c.dst, len(*contacts))
		for _, contact := range *contacts {
			if len(*contacts) > MaxContacts || !IsValidID(contact.ID) {
				c.fail(errors.New("not a contact, or too many"))
				return
			}
			c.dst = wire.AppendArrayLen(c.dst, 2)
			c.dst = wire.AppendString(c.dst, string(contact.ID))
			c.dst = wire.AppendUint(c.dst, contact.Incarnation)
		}
		return
	}
	n := c.r.ArrayLen()
	if n > MaxContacts {
		c.fail(fmt.Errorf("%d contacts", n))
		return
	}
	known := *contacts // a message that is reused mostly has the same
	*contacts = nil
	for i := range n {
		fields := c.r.ArrayLen()
		id, incarnation := c.r.Text(MaxIDBytes), c.r.Uint()
		c.r.Skip(fields - 2)
		if len(known) > i && fields >= 2 && string(known[i].ID) == string(id) && known[i].Incarnation == incarnation {
			*contacts = known[: i+1 : i+1]
			continue
		}
		contact := Contact{NodeID(id), incarnation}
		known = nil
		if fields < 2 || !IsValidID(contact.ID) {
			c.r.Fail("not a contact")
		}
		if c.r.Err() != nil {
			return
		}
		*contacts = append(*contacts, contact)
	}
}

// maxNestedBytes bounds a message that is read from a stream.
const maxNestedBytes = 64 << 20

func encodeMsgpack(e *msgpack.Encoder, m encoding.BinaryAppender) error {
	data, err := m.AppendBinary(nil)
	if err != nil {
		return err
	}
	_, err = e.Writer().Write(data)
	return err
}

// decodeMsgpack gathers the bytes of the message itself. The Decoder would
// allocate what a length claims, and recurse as deep as values nest.
func decodeMsgpack(d *msgpack.Decoder, m encoding.BinaryUnmarshaler) error {
	data, err := wire.ReadValue(d.ReadFull, maxNestedBytes)
	if errors.Is(err, wire.ErrMalformed) {
		return fmt.Errorf("%w: %w", ErrInvalidMessage, err)
	}
	if err != nil {
		return err
	}
	return m.UnmarshalBinary(data)
}

// BoolToUint returns 1 for true and 0 for false.
func BoolToUint(v bool) uint64 {
	if v {
		return 1
	}
	return 0
}
