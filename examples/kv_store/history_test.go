package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var history = flag.String("history", "", "write what the clients of TestProcessesHealUnderLoad or TestTwoAndAWitnessLoseNothing saw to this `file`, for internal/test/lincheck")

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
	if *history == "" {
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
func (l *load) writeHistory(t *testing.T) {
	if *history == "" {
		return
	}
	file, err := os.Create(*history)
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
