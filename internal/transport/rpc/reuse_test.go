package rpc

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// Small responses are read into one buffer. That of a call must not share it.
func TestResponseKeepsItsBytes(t *testing.T) {
	a, b := startPair(t, time.Second)
	b.handler.forward = func(_ context.Context, request *testMessage) (*testMessage, error) { return request, nil }
	echo := func(text string) *testMessage {
		response, err := a.call(testenv.Context(t), b.local.ID, kindForward, testMessage{Data: []byte(text)})
		require.NoError(t, err)
		return response
	}
	first := echo("first")
	echo("later")
	require.Equal(t, "first", string(first.Data))
}

// A peer may answer a request that is still in the queue, by guessing its id.
func TestStreamReusesOnlyCallsThatWereSent(t *testing.T) {
	s := &Stream{onResponse: func(Message) {}}
	queued, sent := &pendingCall{position: 1}, &pendingCall{position: 2}
	sent.state.Store(callSent)
	require.NoError(t, s.receive(queued, nil))
	require.NoError(t, s.receive(sent, nil))
	require.Equal(t, []*pendingCall{sent}, s.spare)
}
