// Package access has the flags by which the examples decide who may use their ports. It is sample code, and no part of
// the library's API.
//
// Without flags only this machine gets in. -key-file lets in the members that have the key, and -token-file the HTTP
// clients that have the token. -plain-text lets in everybody.
package access

import (
	"errors"
	"flag"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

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
		r.keys = append(r.keys, []byte(key))
		return err
	})
	flags.BoolVar(&r.plainText, "plain-text", false, "let in everybody who reaches the ports, also from other machines and without the key")
}

// AddHTTPFlags adds -token-file.
func (r *Rules) AddHTTPFlags(flags *flag.FlagSet) {
	flags.Func("token-file", "a `file` with the token that all HTTP clients need, as a bearer token or as the password;\n"+
		"without it and without -plain-text, only clients on this machine are served", func(name string) (err error) {
		r.Token, err = readSecret(name)
		return err
	})
}

// readSecret returns the line in a file. However an editor or a shell has saved that, it is the same secret or an error.
func readSecret(name string) (string, error) {
	saved, err := os.ReadFile(name)
	if err != nil {
		return "", err
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), saved)
	secret := strings.TrimSpace(string(text))
	switch {
	case err != nil || strings.ContainsFunc(secret, func(c rune) bool { return c < ' ' || c > '~' }):
		return "", errors.New("want one line of ASCII text, such as raftctl keygen prints")
	case secret == "":
		return "", errors.New("the file is empty: fill it with raftctl keygen")
	}
	return secret, nil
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
