package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"
	"sync"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft"
)

// store is the replicated state machine: a map from keys to values. Every node has one, and raft applies the
// same commands to each in the same order. HTTP handlers read it concurrently, so it needs a lock.
type store struct {
	mu     sync.RWMutex // guards all that follows
	values map[string][]byte
	index  raft.Index // of the last command that was executed
	sum    uint64     // the sum of hashOf over all keys

	// changes is nil unless a snapshot is being written from values. A deleted key has the value nil in it.
	changes map[string][]byte
}

func newStore() *store { return &store{values: map[string][]byte{}} }

// op is what a command does. The numbers are stored in the log, so they must never change.
type op uint8

const (
	opSet    op = 2 // 1 is reserved, because older logs use it for reads
	opDelete op = 3
	opSwap   op = 4 // compare-and-set: sets value if the current one is old
	opCreate op = 5 // sets value if the key is absent
	opAdd    op = 6 // adds value, a number; an absent one counts as 0
)

// command is an entry of the replicated log.
type command struct {
	op    op
	key   string
	value []byte // all but opDelete
	old   []byte // opSwap
}

// outcome is how a command ended. Different versions of this program exchange the numbers, so they must never change.
type outcome uint8

const (
	outcomeDone     outcome = 1
	outcomeAbsent   outcome = 2 // there is no such key
	outcomeConflict outcome = 3 // another value is there
)

// reply is the result of a command.
type reply struct {
	outcome outcome
	value   []byte // the current value, after opAdd and outcomeConflict
	command uint32 // the command's checksum, which reveals a reused idempotency key
}

// ApplyBatch executes committed commands. raft calls it in place of Apply, and it gives the store their log indexes.
func (s *store) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, c := range commands {
		results[i].Response, results[i].Err = s.apply(c.Data)
		s.index = c.Index
	}
}

// Apply executes one command. Every state machine must have it.
func (s *store) Apply(data []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.apply(data)
}

// apply must do the same on every node, so it uses nothing but the command and the map:
// no clock, no random numbers, no order of map iteration.
//
// A failed comparison is an ordinary reply. The error is for malformed commands, and is the same on every node.
func (s *store) apply(data []byte) ([]byte, error) {
	c, err := decodeCommand(data)
	if err != nil {
		return nil, err
	}
	r := s.execute(c)
	r.command = checksum(data)
	return r.encode(), nil
}

func (s *store) execute(c command) reply {
	present, exists := s.get(c.key)
	done := reply{outcome: outcomeDone}
	switch {
	case c.op == opSet, c.op == opCreate && !exists:
		s.replace(c.key, present, c.value)
	case c.op == opAdd:
		sum, ok := add(present, exists, c.value)
		if !ok {
			return reply{outcome: outcomeConflict, value: present}
		}
		s.replace(c.key, present, sum)
		done.value = sum
	case !exists: // nothing to delete or compare with
		return reply{outcome: outcomeAbsent}
	case c.op == opDelete:
		s.replace(c.key, present, nil)
	case c.op == opSwap && bytes.Equal(present, c.old):
		s.replace(c.key, present, c.value)
	default:
		return reply{outcome: outcomeConflict, value: present}
	}
	return done
}

// replace changes the value of a key, and updates the checksum. nil means that the key is absent.
func (s *store) replace(key string, present, value []byte) {
	s.sum += hashOf(key, value) - hashOf(key, present)
	s.put(key, value)
}

// Checksum lets the members compare their stores. A sum does not depend on the order of the keys, and
// a command changes it without reading the others.
func (s *store) Checksum() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.sum, nil
}

// hashOf is what a key adds to the checksum. Changing it requires a new Config.ApplicationVersion.
func hashOf(key string, value []byte) uint64 {
	if value == nil {
		return 0
	}
	h := uint64(checksum([]byte(key)))<<32 | uint64(^checksum(value))
	for range 2 { // mixed, or the sum would stay the same if two keys exchanged their values
		h = (h ^ h>>32) * 0x9e3779b97f4a7c15
	}
	return h
}

// add adds n to the current value. It fails if either is not a number, or the sum overflows.
func add(present []byte, exists bool, n []byte) (sum []byte, ok bool) {
	if !exists {
		present = []byte("0")
	}
	a, errA := strconv.ParseInt(string(present), 10, 64)
	b, errB := strconv.ParseInt(string(n), 10, 64)
	if errors.Join(errA, errB) != nil || (b < 0) != (a+b < a) {
		return nil, false
	}
	return strconv.AppendInt(nil, a+b, 10), true
}

// read returns the current value of a key, and the index of the last command that the store has executed.
func (s *store) read(key string) (value []byte, exists bool, index raft.Index) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	value, exists = s.get(key) // values are immutable, so this needs no copy
	return value, exists, s.index
}

// Commands and replies are MessagePack arrays: a number, then byte strings.
//
//	command: [op, key, value, old]
//	reply:   [outcome, value, checksum of the command]

func (c command) encode() []byte { return encode(uint8(c.op), []byte(c.key), c.value, c.old) }

func decodeCommand(data []byte) (command, error) {
	number, fields, err := decode(data, 3)
	if err != nil {
		return command{}, fmt.Errorf("command: %w", err)
	}
	c := command{op(number), string(fields[0]), fields[1], fields[2]}
	if c.op < opSet || c.op > opAdd {
		return command{}, fmt.Errorf("command: unknown operation %d", number)
	}
	return c, nil
}

func (r reply) encode() []byte {
	return encode(uint8(r.outcome), r.value, binary.BigEndian.AppendUint32(nil, r.command))
}

func decodeReply(data []byte) (reply, error) {
	number, fields, err := decode(data, 2)
	if err == nil && len(fields[1]) != 4 {
		err = fmt.Errorf("a checksum of %d bytes", len(fields[1]))
	}
	if err != nil {
		return reply{}, fmt.Errorf("reply: %w", err)
	}
	return reply{outcome(number), fields[0], binary.BigEndian.Uint32(fields[1])}, nil
}

// checksum distinguishes one command from another.
func checksum(command []byte) uint32 { return crc32.Checksum(command, castagnoli) }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode ignores errors, because a write to memory cannot fail.
func encode(number uint8, fields ...[]byte) []byte {
	var b bytes.Buffer
	e := msgpack.NewEncoder(&b)
	_, _ = e.EncodeArrayLen(1+len(fields)), e.EncodeUint(uint64(number))
	for _, field := range fields {
		_ = e.EncodeBytes(field)
	}
	return b.Bytes()
}

// decode copies the fields out of data, which is valid only during Apply.
func decode(data []byte, count int) (number uint8, fields [][]byte, err error) {
	d := msgpack.NewDecoder(bytes.NewReader(data))
	if n, err := d.DecodeArrayLen(); err != nil || n != 1+count {
		return 0, nil, fmt.Errorf("want an array of %d elements", 1+count)
	}
	number, err = d.DecodeUint8()
	fields = make([][]byte, count)
	for i := 0; i < count && err == nil; i++ {
		fields[i], err = decodeBytes(d)
	}
	return number, fields, cmp.Or(err, checkEnd(d))
}

// decodeBytes checks the length before it allocates. It never returns nil without an error.
func decodeBytes(d *msgpack.Decoder) ([]byte, error) {
	n, err := d.DecodeBytesLen()
	if err != nil || n > maxCommandBytes {
		return nil, cmp.Or(err, fmt.Errorf("%d bytes, more than a command may have", n))
	}
	b := make([]byte, max(0, n)) // -1 stands for nil
	return b, d.ReadFull(b)
}

func checkEnd(d *msgpack.Decoder) error {
	if _, err := d.PeekCode(); err != io.EOF {
		return cmp.Or(err, errors.New("bytes behind the end"))
	}
	return nil
}
