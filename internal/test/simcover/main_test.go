package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// blocks returns the profile lines of a file with the given numbers of executed and missed statements.
func blocks(name string, executed, missed int) string {
	return fmt.Sprintf("%s:1.1,2.2 %d 7\n%[1]s:3.1,4.2 %[3]d 0\n", root+name, executed, missed)
}

var enough = "mode: count\n" + blocks("internal/core/raft.go", 85, 15) + blocks("internal/replica/replica.go", 9, 1) + blocks("internal/replica/turn.go", 1, 0) +
	blocks("internal/procedure/procedure.go", 2, 0) + blocks("internal/host/host.go", 1, 0) + blocks("internal/host/pulse/mail.go", 1, 0) +
	blocks("internal/core/raftlog/log.go", 1, 0) + blocks("internal/driver/driver.go", 1, 0) + blocks("internal/driver/sleep/leader.go", 1, 0) +
	blocks("internal/reach/table.go", 1, 0)

func TestOnlySelectedFilesCount(t *testing.T) {
	var out strings.Builder
	require.NoError(t, check(&out, enough+blocks("replication.go", 0, 9)+blocks("admin/page.go", 0, 9)+blocks("internal/core/event.go", 0, 0)))
	require.Equal(t, 10, strings.Count(out.String(), "\n"))
	require.Regexp(t, `internal/core/raft.go +85.0 %, 85 of 100 statements`, out.String())
}

func TestEveryFileBelowTheBoundIsListed(t *testing.T) {
	err := check(io.Discard, enough+blocks("internal/driver/read.go", 8499, 1501)+blocks("internal/procedure/join.go", 0, 3))
	require.Error(t, err)
	require.Regexp(t, `internal/driver/read.go +84.9 %`, err.Error())
	require.Regexp(t, `internal/procedure/join.go +0.0 %`, err.Error())
	require.NotContains(t, err.Error(), "internal/core/raft.go")
}

func TestBlockCountsOnceIfAnyTestExecutesIt(t *testing.T) {
	var out strings.Builder
	again := root + "internal/core/raft.go:1.1,2.2 85 0\n" + root + "internal/core/raft.go:3.1,4.2 15 1\n"
	require.NoError(t, check(&out, enough+again+again))
	require.Regexp(t, `internal/core/raft.go +100.0 %, 100 of 100 statements`, out.String())
}

func TestEveryPatternMustMatch(t *testing.T) {
	for i, name := range []string{
		"internal/core/", "internal/core/raftlog/", "internal/driver/", "internal/driver/sleep/",
		"internal/procedure/", "internal/replica/", "internal/host/", "internal/host/pulse/",
	} {
		err := check(io.Discard, strings.ReplaceAll(enough, name, "internal/renamed/"))
		require.ErrorContains(t, err, "matches no file")
		require.ErrorContains(t, err, patterns[i])
	}
}

func TestWhatIsNoProfileIsRefused(t *testing.T) {
	require.ErrorContains(t, check(io.Discard, ""), "want its mode")
	require.ErrorContains(t, check(io.Discard, enough+root+"internal/core/raft.go:5.1,6"), "line 22")
}
