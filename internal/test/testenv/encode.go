package testenv

import (
	"encoding"
	"testing"
)

// Encode returns the bytes of a message.
func Encode(t testing.TB, m encoding.BinaryAppender) []byte {
	t.Helper()
	data, err := m.AppendBinary(nil)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
