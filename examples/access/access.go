// Package access has the flags by which the examples decide who may use their ports. It is sample code, and no part of
// the library's API.
//
// Without flags only this machine gets in. -key-file lets in the members that have the key, and -token-file the HTTP
// clients that have the token. -plain-text lets in everybody.
package access

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"strings"

	"github.com/raft/raft"
)

// Rules are the values of the flags.
type Rules struct {
	Token     string // of HTTP clients; empty: none
	keys      [][]byte
	plainText bool
}

// AddRaftFlags adds -key-file and -plain-text.
func (r *Rules) AddRaftFlags(flags *flag.FlagSet) {
	flags.Func("key-file", "a `file` with the key that all members share, from raftctl keygen; to change keys, repeat it:\n"+
		"the first is presented, and all are accepted", func(name string) error {
		key, err := readSecret(name)
		r.keys = append(r.keys, key)
		return err
	})
	flags.BoolVar(&r.plainText, "plain-text", false, "let in everybody who reaches the ports, also from other machines and without the key")
}

// AddHTTPFlags adds -token-file.
func (r *Rules) AddHTTPFlags(flags *flag.FlagSet) {
	flags.Func("token-file", "a `file` with the token that all HTTP clients need, as a bearer token or as the password;\n"+
		"without it and without -plain-text, only clients on this machine are served", func(name string) error {
		token, err := readSecret(name)
		if r.Token = string(bytes.TrimSpace(token)); err == nil && strings.ContainsFunc(r.Token, func(c rune) bool { return c < ' ' || c > '~' }) {
			return errors.New("want one line of ASCII text, such as raftctl keygen prints")
		}
		return err
	})
}

// readSecret returns the content of a file, without its line end.
func readSecret(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	if err == nil && len(bytes.TrimSpace(data)) == 0 {
		return nil, errors.New("the file is empty: fill it with raftctl keygen")
	}
	if line, ok := bytes.CutSuffix(data, []byte("\n")); ok {
		data = bytes.TrimSuffix(line, []byte("\r"))
	}
	return data, err
}

// TCPOptions returns others, and the options for -key-file and -plain-text.
func (r Rules) TCPOptions(others ...raft.TCPOption) []raft.TCPOption {
	if len(r.keys) > 0 {
		others = append(others, raft.WithKey(r.keys...))
	}
	if r.plainText {
		others = append(others, raft.WithPlainText())
	}
	return others
}
