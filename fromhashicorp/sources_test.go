package fromhashicorp_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

// source builds a source in memory from a line such as "a: 1/1{abc} 2/2=x 3/2 [3/2{abc}=x]". After the id come:
//
//	5/2          a no-op with index 5 and term 2
//	5/2=x        the command x
//	5/2{abC}     a configuration with the voters a and b, and the non-voter c
//	5/2#4        an entry of type 4
//	[5/2{ab}=x,y]  a snapshot with the commands x and y. Its configuration has index 1
//	[5/2{ab}!]   a snapshot that cannot be opened
func source(t *testing.T, line string) fromhashicorp.Source {
	id, rest, _ := strings.Cut(line, ":")
	log, snapshots := hashicorp.NewInmemStore(), &memorySnapshots{states: map[string][]byte{}}
	for word := range strings.FieldsSeq(rest) {
		entry := parseEntry(t, strings.Trim(word, "[!]"))
		if !strings.HasPrefix(word, "[") {
			require.NoError(t, log.StoreLog(entry))
			continue
		}
		m := &hashicorp.SnapshotMeta{ID: fmt.Sprint("s", entry.Index), Index: entry.Index, Term: entry.Term, ConfigurationIndex: 1}
		m.Configuration = parseConfiguration(word)
		var records []record
		for command := range strings.SplitSeq(string(entry.Data), ",") {
			records = append(records, record{Index: entry.Index, Data: command})
		}
		state, err := json.Marshal(records)
		require.NoError(t, err)
		m.Size = int64(len(state))
		if !strings.Contains(word, "!") {
			snapshots.states[m.ID] = state
		}
		snapshots.listed = append(snapshots.listed, m)
	}
	return fromhashicorp.Source{ID: hashicorp.ServerID(id), Log: log, Snapshots: snapshots}
}

func sources(t *testing.T, lines ...string) (all []fromhashicorp.Source) {
	for _, line := range lines {
		all = append(all, source(t, line))
	}
	return all
}

func parseEntry(t *testing.T, word string) *hashicorp.Log {
	entry := &hashicorp.Log{Type: hashicorp.LogNoop}
	_, err := fmt.Sscanf(word, "%d/%d", &entry.Index, &entry.Term)
	require.NoError(t, err, word)
	if _, command, ok := strings.Cut(word, "="); ok {
		entry.Type, entry.Data = hashicorp.LogCommand, []byte(command)
	} else if strings.Contains(word, "{") {
		entry.Type, entry.Data = hashicorp.LogConfiguration, hashicorp.EncodeConfiguration(parseConfiguration(word))
	} else if _, kind, ok := strings.Cut(word, "#"); ok {
		entry.Type = hashicorp.LogType(kind[0] - '0')
	}
	return entry
}

func parseConfiguration(word string) (c hashicorp.Configuration) {
	_, letters, _ := strings.Cut(word, "{")
	letters, _, _ = strings.Cut(letters, "}")
	for letter := range strings.SplitSeq(letters, "") {
		id := strings.ToLower(letter)
		s := hashicorp.Server{ID: hashicorp.ServerID(id), Address: hashicorp.ServerAddress(id + ":1")}
		if id != letter {
			s.Suffrage = hashicorp.Nonvoter
		}
		c.Servers = append(c.Servers, s)
	}
	return c
}

// memorySnapshots is a store that can only be read. The in-memory store of hashicorp/raft holds just one snapshot.
type memorySnapshots struct {
	hashicorp.SnapshotStore
	listed  []*hashicorp.SnapshotMeta
	states  map[string][]byte
	listErr error
}

func (s *memorySnapshots) List() ([]*hashicorp.SnapshotMeta, error) { return s.listed, s.listErr }

func (s *memorySnapshots) Open(id string) (*hashicorp.SnapshotMeta, io.ReadCloser, error) {
	state, ok := s.states[id]
	if !ok {
		return nil, nil, errors.New("wrong checksum")
	}
	i := slices.IndexFunc(s.listed, func(m *hashicorp.SnapshotMeta) bool { return m.ID == id })
	return s.listed[i], io.NopCloser(bytes.NewReader(state)), nil
}

// edit changes an entry of a source in memory.
func edit(t *testing.T, s fromhashicorp.Source, index uint64, change func(*hashicorp.Log)) {
	entry := new(hashicorp.Log)
	require.NoError(t, s.Log.GetLog(index, entry))
	require.NoError(t, s.Log.StoreLog(entry)) // the store keeps the pointer
	change(entry)
}

// mustImport imports sources, and checks that the backup is whole.
func mustImport(t *testing.T, fsm hashicorp.FSM, sources ...fromhashicorp.Source) ([]byte, fromhashicorp.Report) {
	t.Helper()
	var backup bytes.Buffer
	report, err := fromhashicorp.Import(t.Context(), &backup, fsm, sources, fromhashicorp.Options{})
	require.NoError(t, err)
	require.False(t, report.MayLoseWrites)
	last, _, err := raft.InspectBackup(bytes.NewReader(backup.Bytes()))
	require.NoError(t, err)
	require.Equal(t, report.Last, last)
	return backup.Bytes(), report
}

// requireRefused checks that an import fails before it uses its FSM or its writer.
func requireRefused(t *testing.T, target error, text string, sources ...fromhashicorp.Source) {
	t.Helper()
	var backup bytes.Buffer
	fsm := new(ledger)
	options := fromhashicorp.Options{AllowLoss: target != fromhashicorp.ErrNoMajority}
	_, err := fromhashicorp.Import(t.Context(), &backup, fsm, sources, options)
	require.ErrorIs(t, err, target)
	require.ErrorContains(t, err, text)
	require.Zero(t, backup.Len())
	require.Equal(t, new(ledger), fsm)
}
