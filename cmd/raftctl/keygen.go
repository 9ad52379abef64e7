package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// keySize is the number of random bytes in a key.
const keySize = 32

var keygenCommand = &command{
	names: []string{"keygen"}, args: "[FILE]", run: (*tool).keygen,
	summary: "make a key that secures the connections between members",
	details: `The key is one line of text. Give it to raft.WithKey on every member, without the line end.
FILE must not exist, and only its owner can read it. Without FILE, or with -, the key goes to
standard output. Whoever has the key can read and change all data. See SECURITY.md.`,
	example: "keygen raft.key",
}

func (t *tool) keygen(context.Context) error {
	random := make([]byte, keySize)
	rand.Read(random)
	key := hex.EncodeToString(random)
	if len(t.args) == 0 || t.args[0] == "-" {
		return t.printf(object{"key": key}, "%s", key)
	}
	name := t.args[0]
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists, and may be the key of a cluster: name a new file", name)
	} else if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, key)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return t.printf(object{"file": name}, "Wrote a key to %s.", name)
}
