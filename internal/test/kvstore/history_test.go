package kvstore_test

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"
)

var histories = flag.String("histories", "", "write what the clients of each test saw into this `directory`, for internal/test/lincheck")

// operation is a line of a history. internal/test/lincheck says what the fields mean.
type operation struct {
	Client   int    `json:"client"`
	Call     int64  `json:"call"`
	Return   int64  `json:"return"`
	Command  string `json:"command"`
	Outcome  string `json:"outcome"`
	Response string `json:"response"`
}

// record adds a request to the history. old is what a compare-and-set expects. present is the value in the
// response to a read, or to a failed compare-and-set.
func (c *loadClient) record(w write, verb, path, old, value, present string) {
	if *histories == "" {
		return
	}
	key, _, _ := strings.Cut(path, "?")
	op := operation{Client: c.id, Call: w.start, Return: w.end, Outcome: "unknown"}
	op.Command = fmt.Sprintf("%d.%d %s %s", c.id, len(c.seen)+1, verb, key)
	switch w.outcome {
	case refused:
		op.Outcome = "refused"
	case applied, missed:
		op.Outcome = "done"
	}
	switch {
	case verb == "cas":
		op.Command += " " + asToken(old) + " " + asToken(value)
	case verb == "put":
		op.Command += " " + value
	}
	switch {
	case op.Outcome != "done", verb == "put": // the answer to a put does not say what was there
	case verb == "cas" && w.outcome == applied:
		op.Response = asToken(old)
	default:
		op.Response = asToken(present)
	}
	c.seen = append(c.seen, op)
}

// asToken returns a value without spaces, or "-" for an absent one.
func asToken(value string) string {
	if value == "" {
		return "-"
	}
	return strings.ReplaceAll(value, " ", ",")
}

// writeHistory writes what the clients of an ended load saw.
func (l *load) writeHistory() {
	if *histories == "" {
		return
	}
	t := l.t
	require.NoError(t, os.MkdirAll(*histories, 0o755))
	file, err := os.Create(filepath.Join(*histories, strings.ReplaceAll(t.Name(), "/", "-")+".jsonl"))
	require.NoError(t, err)
	lines := bufio.NewWriter(file)
	for _, c := range l.clients {
		for _, op := range c.seen {
			require.NoError(t, json.NewEncoder(lines).Encode(op))
		}
	}
	require.NoError(t, lines.Flush())
	require.NoError(t, file.Close())
}
