package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
)

type operation byte

// The log holds these numbers, so they must not change.
const (
	opPut    operation = 1
	opDelete operation = 2
	opAdd    operation = 3 // adds a decimal number to the value, and answers with the sum
)

// A restore refuses larger keys and values, so a release may raise these limits but never lower them.
const (
	maxKeyBytes   = 4 << 10
	maxValueBytes = 512 << 10
)

// The errors with which the state machine refuses a command.
var (
	errMalformed = errors.New("malformed command")
	errNotNumber = errors.New("not a 64-bit decimal number")
)

// command changes one key.
type command struct {
	op         operation
	key, value []byte
}

// encode returns the operation, the length of the key, the key and the value.
func (c command) encode() []byte {
	data := binary.AppendUvarint([]byte{byte(c.op)}, uint64(len(c.key)))
	return append(append(data, c.key...), c.value...)
}

// decodeCommand returns a command that refers to data.
func decodeCommand(data []byte) (command, error) {
	if len(data) == 0 || operation(data[0]) < opPut || operation(data[0]) > opAdd {
		return command{}, fmt.Errorf("%w: unknown operation", errMalformed)
	}
	length, n := binary.Uvarint(data[1:])
	if n <= 0 || length > uint64(len(data)-1-n) {
		return command{}, fmt.Errorf("%w: the key is cut short", errMalformed)
	}
	rest := data[1+n:]
	c := command{operation(data[0]), rest[:length], rest[length:]}
	if len(c.key) > maxKeyBytes || len(c.value) > maxValueBytes {
		return command{}, fmt.Errorf("%w: a key of %d bytes and a value of %d: want at most %d and %d",
			errMalformed, len(c.key), len(c.value), maxKeyBytes, maxValueBytes)
	}
	return c, nil
}

// add returns the sum of two decimal numbers. An empty or missing value counts as 0.
func add(value, amount []byte) ([]byte, error) {
	if len(value) == 0 {
		value = []byte("0")
	}
	a, errValue := strconv.ParseInt(string(value), 10, 64)
	b, errAmount := strconv.ParseInt(string(amount), 10, 64)
	overflows := (a+b < a) != (b < 0)
	if errValue != nil || errAmount != nil || overflows {
		return nil, errNotNumber
	}
	return strconv.AppendInt(nil, a+b, 10), nil
}
