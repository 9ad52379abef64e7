package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func encodedCommands(commands ...string) []byte {
	var entries []byte
	for _, c := range commands {
		entries = AppendEntry(entries, EntryCommand, []byte(c))
	}
	return append(BeginCommandList(7, len(commands), len(entries)), entries...)
}

// The bytes are part of the protocol.
func TestListsOnTheWire(t *testing.T) {
	require.Equal(t, "\x93\x07\x01\xc4\x05\x92"+string(rune(EntryCommand))+"\xc4\x01x", string(encodedCommands("x")))
	outcomes := AppendSuccess(nil, Result{Index: 3, Term: 2, Response: []byte("r")})
	require.Equal(t, "\x93\x07\x01\xc4\x06\x93\x03\x02\xc4\x01r", string((&OutcomeList{7, 1, outcomes}).Marshal()))
}

func TestCommandListKeepsItsBounds(t *testing.T) {
	var list CommandList
	require.NoError(t, list.Unmarshal(encodedCommands(make([]string, MaxListedCommands)...)))
	require.ErrorIs(t, list.Unmarshal(encodedCommands(make([]string, MaxListedCommands+1)...)), ErrInvalidMessage)
	require.ErrorIs(t, list.Unmarshal(encodedCommands(string(make([]byte, MaxListedBytes)))), ErrInvalidMessage)
}

func FuzzForwardedLists(f *testing.F) {
	outcomes := AppendSuccess(nil, Result{Index: 3, Term: 2})
	outcomes = AppendOutcome(outcomes, NewForwardResponse(Result{}, ErrTooLarge))
	f.Add((&OutcomeList{Outcomes: outcomes}).Marshal())
	f.Add(encodedCommands("a", "", "b"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var commands CommandList
		if err := commands.Unmarshal(data); err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
		} else {
			require.EqualValues(t, commands.Count, CountListed(data))
		}
		var list OutcomeList
		err := list.Unmarshal(data)
		for rest := list.Outcomes; err == nil && len(rest) > 0; {
			rest, err = ReadOutcome(rest, new(ForwardResponse))
		}
		if err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
		}
	})
}
