package main

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestTablesShowAWitnessAndOneCopy(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.witnesses = "c"
		a, b, _ := s.startThree()
		s.run("members", 0, `c +c:1 +voter\(witness\) +follower .* keeps \d`)
		s.run("status c", 0, `(?s)Ready +true.*c at c:1, voter\(witness\).*Witness bytes +\d`)
		s.run("add b b:1 -metadata x", 0, "b is a member")
		s.run("transfer c", exitFailed, "witness")
		require.NoError(t, a.RetainLog(t.Context(), 2))
		s.run("status a", 0, "Retained from +2\n")

		require.NoError(t, b.Stop(t.Context()))
		time.Sleep(time.Minute)
		s.run("status a", 0, `One copy +for 1m0s`)
		s.run("members", exitUnhealthy, `(?s)one copy for 1m\ds, retains from 2.*the state has one copy. No answer from b`)
		s.run("remove b", 0, "b is removed")
		s.run("members", 0, "one copy for")
	})
}

func TestStateComesFromADataMember(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.witnesses, s.allowRestore = "c", true
		s.startThree()
		s.run("backup x.backup", 0, "It is from b, and has every")
		s.run("backup x.backup -stale", 0, "It is from b")
		s.run("snapshot", 0, "snapshot of b")
		s.run("backup y.backup -addr pipe:3/raft", exitUnhealthy, "only the witness c answers")
		s.run("snapshot -addr pipe:3/raft", exitUnhealthy, "only the witness c answers")
		s.run("replace-state x.backup", exitFailed, "has the witness c: remove the witness.*nothing is changed")
		s.run("remove c", 0, "c is removed")
		s.run("replace-state x.backup -yes", 0, "has the state of the backup")
	})
}

func TestWitnessIsNeverTheSurvivor(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		s.witnesses = "c"
		a, b, c := s.startThree()
		require.NoError(t, b.Stop(t.Context()))
		s.propose(a)
		require.NoError(t, c.Stop(t.Context()))
		require.NoError(t, a.Stop(t.Context()))

		require.NotContains(t, s.run("inspect c", 0, "Witness +it has no state"), "Warning")
		s.run("verify c", 0, "no damage")
		s.run("log c", 0, `configuration .*c \(voter, witness\)`)
		require.NotContains(t, s.run("inspect c a b", 0, `(?s)c\(witness\).*recover a: `), "Warning")
		s.run("inspect c b", 0, `(?s)witness in c has a later log than b.*start them.*raftctl log c -from \d.*recover b: `)
		s.run("inspect c c", exitFailed, "only a witness is left")
		s.run("recover c c", exitFailed, "directory of a witness")
		s.run("salvage c x.backup", exitFailed, "a witness has no state")
		require.NoFileExists(t, "x.backup")
		s.run("recover a a -yes", 0, "(?s)the witness c may have entries.*a is the only member")
	})
}

// witnessRack has the groups 1 and 2 on a and b, with c as their witness.
func witnessRack(s *shell) *rack {
	s.witnesses = "cw"
	r := newRack(s, "abc", 0)
	for group := range raft.GroupID(2) {
		r.found(1+group, "ab")
	}
	time.Sleep(3 * time.Second)
	s.run("rebalance -voters 3 -yes", 0, "Made 2 moves")
	s.run("groups -wait", 0, `(?s)a,b,c\(witness\).*Groups: 2 healthy. Witnesses keep \d`)
	return r
}

func TestHostsWithWitnesses(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := witnessRack(s)
		s.run("status c", 0, `(?s)Ready +true.*Witnesses +2\nWitness bytes +\d`)
		s.run("drain c", 0, "c leads no group")
		s.run("undrain c", 0, "c may lead")
		s.run("drain b", 0, "b leads no group")
		s.run("status a", 0, `Leading +2\n`)
		s.run("backup set", 0, "complete, with 2 groups.*every acknowledged write")
		s.run("replace-state set -yes", exitFailed, `a witness in 2 groups \(1-2\).*nothing is changed`)

		time.Sleep(5 * time.Second)
		r.down("b")
		time.Sleep(time.Minute)
		s.run("status a", 0, `One copy +2 groups, for up to (59s|1m)`)
		s.run("groups", exitUnhealthy, `2 degraded.*one copy in 2 groups \(1-2\), for up to`)
		s.run("drain a", exitFailed, "no other voter is fit to lead")
		r.down("a")
		time.Sleep(5 * time.Second) // until c misses it
		s.run("backup set", exitUnhealthy, "only the witness c answers")
	})
}

func TestMovesKeepTheKindOfEachReplica(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := witnessRack(s)
		r.up("d")
		s.run("retire b -yes", 0, "No group has b")
		s.run("retire c -yes", exitFailed, "its witness c cannot move: remove it by asking for 2 voters")
		s.run("retire c -voters 2 -yes", 0, "No group has c")
		r.down("bc")

		r.up("w")
		s.run("retire d -yes", exitFailed, "(?s)w is a witness, and cannot replace d.*no other host can take its replica")
		time.Sleep(5 * time.Second)
		s.run("undrain d", 0, "d may lead")
		s.run("rebalance -yes", 0, "Made 0 moves, and deleted 2 removed replicas")
		s.run("groups -wait", 0, `(?s)(a,d .*){2}`)
		s.run("rebalance -voters 3 -yes", 0, "Made 2 moves")
		s.run("groups -wait", 0, `(?s)(a,d,w\(witness\).*){2}`)
	})
}

func TestHostsRecoverWithoutTheirWitnesses(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := witnessRack(s)
		r.down("abc")
		s.run("inspect c", 0, "it is a witness")
		s.run("recover a c", 0, "(?s)a majority is left.*nothing to recover")
		s.run("recover c", exitUnhealthy, "cannot be recovered(?s).*on c it is a witness")
		s.run("salvage c/groups/1 x.backup", exitFailed, "a witness has no state")
		s.run("recover a -yes", 0, "Recovered a")
		require.NoError(t, os.RemoveAll("b"))
		require.NoError(t, os.RemoveAll("c"))
		r.up("abc")
		s.run("rebalance -voters 3 -yes", 0, "Made 4 moves")
		s.run("groups -wait", 0, `(?s)(a,b,c\(witness\).*){2}2 healthy`)
	})
}
