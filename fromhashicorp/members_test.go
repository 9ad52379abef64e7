package fromhashicorp_test

import (
	"io"
	"testing"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

func TestMajorityOfTheLastMembersIsNeeded(t *testing.T) {
	for name, test := range map[string]struct {
		sources []string
		refusal string
	}{
		"two of three":          {[]string{"a: 1/1{abc} 2/2=x", "c: 1/1{abc} 2/2=x"}, ""},
		"one of three":          {[]string{"a: 1/1{abc} 2/2=x"}, "voters [a b c], and the data of [b c] is missing"},
		"two of four":           {[]string{"a: [2/2{abcd}=x]", "b: [2/2{abcd}=x]"}, "[c d] is missing"},
		"non-voters":            {[]string{"a: [2/2{abcD}=x]", "d: [2/2{abcD}=x]"}, "[b c] is missing"},
		"stranger":              {[]string{"a: [2/2{abc}=x]", "z: [2/2{abc}=x]"}, "[b c] is missing"},
		"wiped":                 {[]string{"a: 1/1{abc} 2/2=x", "b:"}, "[b c] is missing"},
		"wiped and founded":     {[]string{"a: 1/1{abc} 2/2=x", "b: 1/1{abc}"}, "[b c] is missing"},
		"majority of the past":  {[]string{"a: [2/2{abc}=x] 3/2{abcd} 4/2{abcde}", "b: [2/2{abc}=x]"}, "entry 4 names the voters [a b c d e]"},
		"uncommitted change":    {[]string{"a: [2/2{abcd}=x] 3/2{abc} 4/2", "b: [2/2{abcd}=x]"}, "the change in entry 3 may be uncommitted"},
		"change is the last":    {[]string{"a: [2/2{ab}=x] 3/2{a}"}, "the change in entry 3 may be uncommitted"},
		"followed by old terms": {[]string{"a: [2/2{abcd}=x] 3/4{abc} 4/4", "b: [2/2{abcd}=x] 3/3 4/3"}, "may be uncommitted"},
		"majority of both":      {[]string{"a: [2/2{abcd}=x] 3/2{abc}", "b: [2/2{abcd}=x]", "d: [2/2{abcd}=x]"}, ""},
		"committed by entries":  {[]string{"a: [2/2{abcd}=x] 3/2{abc} 4/2", "b: [2/2{abcd}=x] 3/2{abc} 4/2"}, ""},
		"committed by snapshot": {[]string{"a: [2/2{abcd}=x] 3/2{abc} 4/2", "b: [3/2{abc}=x]"}, ""},
		"change in a stale log": {[]string{"a: [3/3{abc}=x] 4/2{a} 5/2"}, "[b c] is missing"},
	} {
		t.Run(name, func(t *testing.T) {
			all := sources(t, test.sources...)
			if test.refusal != "" {
				requireRefused(t, fromhashicorp.ErrNoMajority, test.refusal, all...)
			}
			fsm := new(ledger)
			report, err := fromhashicorp.Import(t.Context(), io.Discard, fsm, all, fromhashicorp.Options{AllowLoss: true})
			require.NoError(t, err)
			require.Equal(t, "x", fsm.String())
			require.Equal(t, test.refusal != "", report.MayLoseWrites)
		})
	}
}

func TestReportNamesTheLastMembers(t *testing.T) {
	_, report := mustImport(t, new(ledger), sources(t, "b: 1/1{a}", "a: 1/1{a} 2/2{aB} 3/2")...)
	require.Equal(t, fromhashicorp.Report{
		Last: raft.EntryID{Index: 3, Term: 2}, Source: "a",
		LastEntries: map[hashicorp.ServerID]raft.EntryID{"a": {Index: 3, Term: 2}, "b": {Index: 1, Term: 1}},
		Members:     []raft.Member{{ID: "a", Address: "a:1", Role: raft.Voter}, {ID: "b", Address: "b:1", Role: raft.Learner}},
	}, report)
}
