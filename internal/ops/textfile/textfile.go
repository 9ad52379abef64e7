// Package textfile reads text as editors and shells save it. It is for the tools: package raft does not link its library.
package textfile

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader returns a text without its byte order mark, and in UTF-8 if that was the mark of UTF-16.
func NewReader(saved io.Reader) io.Reader {
	return transform.NewReader(saved, unicode.BOMOverride(transform.Nop))
}

// Read returns the text in a file, as [NewReader] does, if that has at most maxBytes.
func Read(name string, maxBytes int64) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() // it was only read
	text, err := io.ReadAll(io.LimitReader(NewReader(file), maxBytes+1))
	if err == nil && int64(len(text)) > maxBytes {
		return nil, fmt.Errorf("%s is too large: want at most %d bytes", name, maxBytes)
	}
	return text, err
}
