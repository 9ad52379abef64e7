package fromhashicorp_test

import (
	"fmt"
	"io"
	"math"
	"testing"
	"time"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/fromhashicorp"
)

// chunking joins the parts of a command, as a chunking layer does. An extension marks each part but the last.
type chunking struct {
	ledger
	parts []byte
}

func (c *chunking) Apply(entry *hashicorp.Log) any {
	c.parts = append(c.parts, entry.Data...)
	if len(entry.Extensions) > 0 {
		return nil
	}
	whole := *entry
	whole.Data, c.parts = c.parts, nil
	return c.ledger.Apply(&whole)
}

func TestEntriesReachTheFSMAsTheyWere(t *testing.T) {
	s := source(t, "a: 1/1{a} 2/2 3/2=x 4/2#4 5/3=y 6/3=no")
	edit(t, s, 3, func(l *hashicorp.Log) { l.Extensions, l.AppendedAt = []byte("more"), time.Unix(1e9, 5) })
	plain, chunked := new(ledger), new(chunking)
	mustImport(t, plain, s)
	require.Equal(t, []*hashicorp.Log{
		{Index: 3, Term: 2, Data: []byte("x"), Extensions: []byte("more"), AppendedAt: time.Unix(1e9, 5)},
		{Index: 5, Term: 3, Data: []byte("y")},
		{Index: 6, Term: 3, Data: []byte("no")},
	}, plain.entries)
	mustImport(t, chunked, s)
	require.Equal(t, []record{{5, 3, "xy"}}, chunked.list())
}

// configurationStore records each configuration as a command.
type configurationStore struct{ ledger }

func (c *configurationStore) StoreConfiguration(index uint64, configuration hashicorp.Configuration) {
	c.Apply(&hashicorp.Log{Data: fmt.Appendf(nil, "%d:%d", index, len(configuration.Servers))})
}

func TestConfigurationStoreGetsConfigurations(t *testing.T) {
	fsm := new(configurationStore)
	mustImport(t, fsm, source(t, "a: 1/1{a} 2/2=x 3/2{aB} 4/2 5/2=y"))
	require.Equal(t, "1:1 x 3:2 y", fsm.String())
}

func TestBatchingFSMGetsBoundedBatches(t *testing.T) {
	line := "a: 1/1{a} 2/2"
	for index := 3; index <= 100; index++ {
		line += fmt.Sprintf(" %d/2=x", index)
	}
	s := source(t, line+" 101/2#4")
	edit(t, s, 100, func(l *hashicorp.Log) { l.Data = make([]byte, 4<<20) })
	edit(t, s, 70, func(l *hashicorp.Log) { l.Extensions = make([]byte, 4<<20) })
	fsm := new(batchingLedger)
	mustImport(t, fsm, s)
	var sizes []int
	for _, batch := range fsm.batches {
		sizes = append(sizes, len(batch))
	}
	require.Equal(t, []int{64, 5, 30}, sizes)
	require.Equal(t, hashicorp.LogConfiguration, fsm.batches[0][0].Type)

	_, err := fromhashicorp.Import(t.Context(), io.Discard, &batchingLedger{missing: 1}, []fromhashicorp.Source{s}, fromhashicorp.Options{})
	require.ErrorContains(t, err, "63 responses for 64 entries")
}

func TestDurableFSMContinuesAfterItsIndex(t *testing.T) {
	all := sources(t, "a: [4/2{a}=snapshot] 5/2=x 6/2=y")
	at := func(index uint64) *durableLedger {
		return &durableLedger{records: []record{{Index: index, Data: "own"}}}
	}
	for applied, want := range map[uint64]string{0: "snapshot x y", 3: "snapshot x y", 4: "own x y", 5: "own y", 6: "own", math.MaxUint64: "snapshot x y"} {
		fsm := at(applied)
		_, report := mustImport(t, fsm, all...)
		require.Equal(t, want, fsm.String(), "at %d", applied)
		require.EqualValues(t, 6, report.Last.Index)
	}
	_, err := fromhashicorp.Import(t.Context(), io.Discard, at(7), all, fromhashicorp.Options{})
	require.ErrorContains(t, err, "the FSM has applied entry 7, but the sources end at entry 6")
	_, err = fromhashicorp.Import(t.Context(), io.Discard, at(math.MaxUint64), sources(t, "a: 1/1{a} 2/1=x"), fromhashicorp.Options{})
	require.ErrorContains(t, err, "holds a part of a snapshot")
	_, err = fromhashicorp.Import(t.Context(), io.Discard, &durableLedger{err: errRefused}, all, fromhashicorp.Options{})
	require.ErrorIs(t, err, errRefused)
}
