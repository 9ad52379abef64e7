package fromhashicorp_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestHistoryThatIsImported(t *testing.T) {
	for name, test := range map[string]struct {
		sources             []string
		state, last, warned string
	}{
		"log alone":             {[]string{"a: 1/1{a} 2/2 3/2=x 4/2#4 5/2=y"}, "x y", "5/2", ""},
		"founded and idle":      {[]string{"a: 1/1{abc}", "b: 1/1{cab}"}, "", "1/1", ""},
		"snapshot alone":        {[]string{"a: [5/2{a}=x,y]"}, "x y", "5/2", ""},
		"trailing entries":      {[]string{"a: [4/2{a}=x,y] 3/2=x 4/2=y 5/2=z"}, "x y z", "5/2", ""},
		"newest snapshot":       {[]string{"a: [3/2{a}=x] [5/2{a}=x,y] 6/2=z"}, "x y z", "6/2", ""},
		"log ends before it":    {[]string{"a: 1/1{a} 2/2=lost [5/3{a}=x]"}, "x", "5/3", ""},
		"gap before it":         {[]string{"a: 1/1{a} 2/2=lost [5/3{a}=x] 6/3=y"}, "x y", "6/3", ""},
		"older snapshot":        {[]string{"a: [3/2{a}=x] [5/2{a}!] 4/2=y 5/2 6/2=z"}, "x y z", "6/2", "snapshot s5 is left out: wrong checksum"},
		"whole log":             {[]string{"a: [3/2{a}!] 1/1{a} 2/2=x 3/2=y"}, "x y", "3/2", "snapshot s3 is left out"},
		"tail of an older term": {[]string{"a: [3/3{a}=x] 4/2=lost 5/2=lost"}, "x", "3/3", "entries 4 to 5 are left out"},
		"tail of another log":   {[]string{"a: [3/3{a}=x] 3/2=lost 4/4=lost"}, "x", "3/3", "entries 4 to 4 are left out"},
		"higher index":          {[]string{"a: 1/1{abc} 2/2=x", "b: 1/1{abc} 2/2=x 3/2=y"}, "x y", "3/2", ""},
		"higher term":           {[]string{"a: 1/1{abc} 2/2=x 3/2=lost 4/2=lost", "b: 1/1{abc} 2/2=x 3/3=y"}, "x y", "3/3", ""},
		"snapshot counts":       {[]string{"a: 1/1{abc} 2/2=x 3/2=y", "b: 1/1{abc} [4/2{abc}=x,y,z]"}, "x y z", "4/2", ""},
		"non-voter is ahead":    {[]string{"a: 1/1{aB} 2/2=x", "b: 1/1{aB} 2/2=x 3/2=y"}, "x y", "3/2", ""},
		"stale entries below another snapshot": {
			[]string{"a: 1/1{abc} 2/3=x 3/3=y 4/3 5/3=z 6/3", "b: 1/1{abc} 2/2=lost [4/3{abc}=x,y] 5/3=z"}, "x y z", "6/3", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			fsm := new(ledger)
			_, report := mustImport(t, fsm, sources(t, test.sources...)...)
			require.Equal(t, test.state, fsm.String())
			require.Equal(t, test.last, fmt.Sprintf("%d/%d", report.Last.Index, report.Last.Term))
			require.Contains(t, fmt.Sprint(report.Warnings), test.warned)
			require.Equal(t, test.warned == "", len(report.Warnings) == 0)
		})
	}
}

func TestDamagedHistoryIsRefused(t *testing.T) {
	for name, test := range map[string]struct {
		sources []string
		text    string
	}{
		"gap":                      {[]string{"a: 1/1{a} 2/2=x 4/2=y"}, "source a: cannot read entry 3"},
		"gap after the snapshot":   {[]string{"a: [3/2{a}=x] 5/2=y"}, "cannot read entry 4"},
		"lost snapshot":            {[]string{"a: 4/2=x 5/2=y"}, "cannot read entry 1"},
		"falling term":             {[]string{"a: 1/1{a} 2/3=x 3/2=y"}, "entry 3 has term 2"},
		"term zero":                {[]string{"a: 1/0{a}"}, "claims index 1 and term 0"},
		"unknown type":             {[]string{"a: 1/1{a} 2/2#9"}, "unknown type 9"},
		"unreadable configuration": {[]string{"a: 1/1{a} 2/2#5"}, "entry 2: panic"},
		"only snapshot":            {[]string{"a: [5/2{a}!]"}, "wrong checksum"},
		"log misses the older one": {[]string{"a: [3/2{a}=x] [5/2{a}!] 5/2 6/2=z"}, "wrong checksum"},
		"log misses the newer one": {[]string{"a: [3/2{a}=x] [5/2{a}!] 4/2=y"}, "does not lead from an older snapshot to entry 5 of term 2"},
		"restore in between":       {[]string{"a: [3/2{a}=x] [5/2{a}!] 4/2=y 6/2=z"}, "cannot read entry 5"},
		"installed in between":     {[]string{"a: [3/2{a}=x] [5/3{a}!] 4/2=lost 5/2=lost"}, "does not lead"},
		"in a source that loses":   {[]string{"a: 1/1{ab} 2/3=x", "b: 1/1{ab} 3/2=y"}, "source b: cannot read entry 2"},
		"other command":            {[]string{"a: 1/1{ab} 2/2=x 3/2", "b: 1/1{ab} 2/2=y"}, "sources a and b differ in entry 2"},
		"other trailing entry":     {[]string{"a: 1/1{ab} 2/2=x 3/2", "b: [2/2{ab}=y] 2/2=y"}, "differ in entry 2"},
		"other founders":           {[]string{"a: 1/1{ab} 2/2=x", "b: 1/1{b} 2/2=x"}, "differ in entry 1"},
		"logs meet again":          {[]string{"a: 1/1{ab} 2/2=x 3/3=y", "b: 1/1{ab} 2/3=z 3/3=y"}, "agree on the term of entry 3"},
		"snapshot of another log":  {[]string{"a: 1/1{ab} 2/3=x 3/3", "b: [2/2{ab}=y]"}, "disagree on entry 2 of term 2"},
		"snapshot beyond the end":  {[]string{"a: 1/1{ab} 2/3=x", "b: [9/2{ab}=y]"}, "disagree on entry 9"},
		"two snapshots":            {[]string{"a: [5/3{ab}=x]", "b: [5/2{ab}=y]"}, "disagree on entry 5"},
	} {
		t.Run(name, func(t *testing.T) { requireRefused(t, raft.ErrCorrupt, test.text, sources(t, test.sources...)...) })
	}
}

func TestEachFieldOfAnEntryIsCompared(t *testing.T) {
	for field, change := range map[string]func(*hashicorp.Log){
		"index":      func(l *hashicorp.Log) { l.Index++ },
		"term":       func(l *hashicorp.Log) { l.Term += 64 },
		"type":       func(l *hashicorp.Log) { l.Type = hashicorp.LogNoop },
		"extensions": func(l *hashicorp.Log) { l.Extensions = []byte{1} },
		"time":       func(l *hashicorp.Log) { l.AppendedAt = l.AppendedAt.Add(1) },
	} {
		t.Run(field, func(t *testing.T) {
			all := sources(t, "a: 1/1{ab} 2/2=x 3/2=y", "b: 1/1{ab} 2/2=x")
			edit(t, all[0], 2, func(l *hashicorp.Log) { l.AppendedAt = time.Unix(1e9, 0) })
			mustImport(t, new(ledger), all...) // b runs a release that stores no time
			edit(t, all[1], 2, func(l *hashicorp.Log) { l.AppendedAt = time.Unix(1e9, 0).UTC() })
			mustImport(t, new(ledger), all...)
			edit(t, all[1], 2, change)
			requireRefused(t, raft.ErrCorrupt, "entry 2", all...)
		})
	}
}

func TestFailingSnapshotStoreIsRefused(t *testing.T) {
	s := source(t, "a: [3/2{a}=x]")
	snapshots := s.Snapshots.(*memorySnapshots)
	snapshots.listed[0].Size++
	requireRefused(t, raft.ErrCorrupt, "bytes: want", s)
	snapshots.listErr = errors.New("unreadable metadata")
	requireRefused(t, snapshots.listErr, "source a", s)
}

func TestHistoryWithoutKnownMembersIsRefused(t *testing.T) {
	requireRefused(t, raft.ErrNoData, "no configuration", source(t, "a:"))
	requireRefused(t, raft.ErrNoData, "no configuration", source(t, "a: [3/2=x]"))
	requireRefused(t, raft.ErrUnsupported, "ProtocolVersion", source(t, "a: 1/1#3 2/2=x"))
}
