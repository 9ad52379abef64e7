package main

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		require.NoError(t, show(&out))
		require.Regexp(t, `^alice holds the printer for a second, with token \d+
bob tries: .*the lock is held by another owner
the leader stops, alice falls silent, and bob waits
bob holds the printer, with token \d+
alice returns and releases: .*the lock is not held with this token
the holder is bob
$`, out.String())
	})
}
